# What a node shows of a site that reports to this listener has a name in sites.txt.
kind: fogfun.mqtt.v1/listener
spec:
  port: ${HUB}
  usersFile: users
  sites:
    users: "n*"
    except: [nowhere]
    awayMax: 1 h
    sessions:
      - {clientId: "%u-shop-hub", topics: ["to/%u/#"], queueBytesMax: 1000000, qos: 1}
