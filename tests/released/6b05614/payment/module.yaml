# Payments, over a Mosquitto on this machine or at BROKER (host or host:port).
kind: fogfun.mqtt.v1/ingress
spec:
  id: payment/shop
  address: mqtt://${BROKER:-localhost}
  clientId: payment-shop
  topics:
    - topic: shop/orders
      qos: 2
      format: json
      valueType: payment/place
      id: {jsonPointer: /order}
      targets: [payment/order]
    - topic: shop/cancellations
      qos: 2
      format: json
      valueType: payment/withdraw
      id: {jsonPointer: /order}
      targets: [payment/order]
---
kind: fogfun.mqtt.v1/egress
spec:
  id: payment/outcomes
  address: mqtt://${BROKER:-localhost}
  clientId: payment-outcomes
  topic: shop/outcome/{caller.id}
  qos: 2
  format: text
