# Rooms and their thermometers, over a Mosquitto on this machine or at BROKER (host or host:port).
# What the devices send is in docs/reference/devices.md.
# The topics have no `targets`, because the router in main.rs chooses the address of each record.
kind: fogfun.mqtt.v1/ingress
spec:
  id: home/thermometers
  address: mqtt://${BROKER:-localhost}
  topics:
    - topic: zigbee2mqtt/{id}                    # Zigbee2MQTT
      format: json
      valueType: home/reading
    - topic: tele/{id}/SENSOR                    # Tasmota
      format: json
      valueType: home/reading
    - topic: "{id}/sensor/temperature/state"     # ESPHome
      format: number
---
kind: fogfun.mqtt.v1/egress
spec:
  id: home/average
  address: mqtt://${BROKER:-localhost}
  topic: home/{caller.id}/average
  format: number
  homeAssistant: {component: sensor, deviceClass: temperature, unit: °C, stateClass: measurement}
---
kind: fogfun.mqtt.v1/egress
spec:
  id: home/silent
  address: mqtt://${BROKER:-localhost}
  topic: home/{caller.id}/silent
  format: text
  homeAssistant: {component: binary_sensor, deviceClass: problem}
