kind: fogfun.python.v1/app
spec: {file: app.py}
---
kind: fogfun.mqtt.v1/listener
spec:
  address: 0.0.0.0
  usersFile: users
  accessFile: access
  sites:
    sessions: [{clientId: "%u-shop-hub", topics: ["to/%u/#"]}]
