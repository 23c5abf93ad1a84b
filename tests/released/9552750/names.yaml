# What a node shows and counts on this module has a name in names.txt.
kind: fogfun.mqtt.v1/ingress
spec:
  id: a/in
  address: mqtt://127.0.0.1:9
  topics:
    - topic: in/{id}
      format: text
      targets: [example/function]
---
kind: fogfun.mqtt.v1/egress
spec:
  id: a/out
  address: mqtt://127.0.0.1:9
  topic: out
  format: text
---
kind: fogfun.http.v1/ingress
spec:
  id: a/http
  port: ${PORT}
---
kind: io.statefun.endpoints.v2/http
spec:
  functions: example/*
  urlPathTemplate: http://127.0.0.1:9/
---
kind: fogfun.mqtt.v1/listener
spec:
  port: ${LISTENER}
  sessions:
    - {clientId: north, topics: ["to/north/#"]}
---
kind: fogfun.mqtt.v1/egress
spec:
  id: a/secure
  address: mqtts://127.0.0.1:9
  caFile: authority.pem
  topic: secure
  format: text
