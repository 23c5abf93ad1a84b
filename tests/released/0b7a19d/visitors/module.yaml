# Visitors, over HTTP on this machine. The ports can be chosen: PORT, PLAYGROUND_IN and PLAYGROUND_OUT.
kind: fogfun.http.v1/ingress
spec:
  id: visitors/in
  port: ${PORT:-8090}
---
kind: io.statefun.playground.v1/ingress
spec:
  address: 127.0.0.1
  port: ${PLAYGROUND_IN:-8091}
---
kind: io.statefun.playground.v1/egress
spec:
  address: 127.0.0.1
  port: ${PLAYGROUND_OUT:-8092}
  topics: [greetings]
