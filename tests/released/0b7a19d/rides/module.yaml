# Ride sharing, over a Mosquitto on this machine or at BROKER (host or host:port).
kind: fogfun.mqtt.v1/ingress
spec:
  id: rides/apps
  address: mqtt://${BROKER:-localhost}
  clientId: rides-apps
  topics:
    - topic: passengers
      qos: 2
      format: json
      valueType: rides/ask
      id: {jsonPointer: /passenger}
      targets: [rides/passenger]
    - topic: drivers
      qos: 2
      format: json
      valueType: rides/driver-says
      id: {jsonPointer: /driver}
      targets: [rides/driver]
---
kind: fogfun.mqtt.v1/egress
spec:
  id: rides/news
  address: mqtt://${BROKER:-localhost}
  clientId: rides-news
  topic: news/{caller.type}/{caller.id}
  qos: 2
  format: json
