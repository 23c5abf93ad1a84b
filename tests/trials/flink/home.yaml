kind: fogfun.python.v1/app
spec: {file: home.py}
---
kind: fogfun.mqtt.v1/broker
spec: {name: hub, address: "mqtt://${BROKER}"}
---
kind: fogfun.http.v1/ingress
spec: {id: home/http, port: "${HTTP_PORT}"}
---
kind: io.statefun.kafka.v1/ingress
spec: {id: home/kafka, startupPosition: {type: earliest}}
---
kind: io.statefun.kafka.v1/egress
spec: {id: home/archive, address: "${KAFKA}", topic: "${TOPIC}", format: text}
