kind: fogfun.mqtt.v1/broker
spec: {address: "mqtt://127.0.0.1:1883", oneSession: false}
---
kind: fogfun.mqtt.v1/egress
spec: {id: home/level, topic: "level/{caller.id}", format: text, source: field}
---
kind: fogfun.mqtt.v1/egress
spec: {id: home/lamp, source: output, sourceTopic: "lamp/{room}"}
---
kind: fogfun.mqtt.v1/ingress
spec: {id: home/mqtt, topics: [{topic: "switch/{id}", format: text, targets: [home/lamp]}]}
---
kind: io.statefun.endpoints.v2/http
spec: {functions: home/*, urlPathTemplate: "http://127.0.0.1:8000/"}
