kind: fogfun.python.v1/app
spec: {file: app.py}
---
kind: fogfun.mqtt.v1/broker
spec: {address: listener}
---
kind: fogfun.mqtt.v1/listener
spec: {port: "${PORT}"}
