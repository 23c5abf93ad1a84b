kind: fogfun.python.v1/app
spec: {file: app.py}
---
kind: fogfun.mqtt.v1/listener
spec: {port: "${PORT:-1883}"}
---
kind: fogfun.mqtt.v1/broker
spec:
  name: hub
  address: ${HUB:-mqtt://localhost}
  user: ${SHOP}
  passwordFile: ${SHOP}.password
  oneSession: true
  report: true
