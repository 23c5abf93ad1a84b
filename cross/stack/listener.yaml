# examples/greeter on several boards, without a broker. Its functions are the service `functions`.
kind: io.statefun.endpoints.v2/http
spec:
  functions: greeter/*
  urlPathTemplate: http://functions:8000/statefun
  # The name may resolve to a dead board for some seconds; short timeouts make the node try another.
  transport: { type: io.statefun.transports.v1/async, connect: 1s, call: 10s }
---
# ../stack-listener.yaml provides these files, and publishes the ports 1883 and 8883.
kind: fogfun.mqtt.v1/listener
spec:
  address: "::"
  usersFile: /run/secrets/mqtt-users
  accessFile: /etc/fogfun/access.acl
  tls:
    certificateFile: /run/secrets/mqtt-certificate
    keyFile: /run/secrets/mqtt-key
---
kind: fogfun.mqtt.v1/ingress
spec:
  id: greeter/door
  address: listener
  topics:
    - topic: door/{guest}
      qos: 2
      format: text
      targets: [greeter/guest]
---
kind: fogfun.mqtt.v1/egress
spec:
  id: greeter/greetings
  address: listener
---
# The active board publishes the metrics.
kind: fogfun.metrics.v1/mqtt
spec:
  address: listener
  node: home
