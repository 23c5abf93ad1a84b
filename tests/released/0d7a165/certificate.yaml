# What a node shows of this egress's certificate has a name in names.txt.
kind: fogfun.mqtt.v1/egress
spec:
  id: a/secure
  address: mqtts://127.0.0.1:9
  caFile: authority.pem
  topic: secure
  format: text
