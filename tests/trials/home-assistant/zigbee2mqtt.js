// Runs Zigbee2MQTT without a radio: a network without devices replaces zigbee-herdsman's `Controller`.
// NODE_PATH says where Zigbee2MQTT is installed, and ZIGBEE2MQTT_DATA where its configuration.yaml is.

const { EventEmitter } = require("node:events");

const coordinator = { ieeeAddr: "0x00124b0000000001", type: "Coordinator", networkAddress: 0 };
coordinator.endpoints = [{ ID: 1, deviceIeeeAddress: coordinator.ieeeAddr, getDevice: () => coordinator }];

class EmptyNetwork extends EventEmitter {
  start = async () => "resumed";
  stop = async () => {};
  isStopping = () => false;
  getCoordinatorVersion = async () => ({ type: "none", meta: { revision: 1 } });
  getNetworkParameters = async () => ({ panID: 1, extendedPanID: "0x0000000000000001", channel: 11 });
  getPermitJoin = () => false;
  getPermitJoinEnd = () => undefined;
  getDevicesByType = () => [coordinator];
  getDeviceByIeeeAddr = (address) => (address === coordinator.ieeeAddr ? coordinator : undefined);
  getDevicesIterator = () => [];
  getGroupsIterator = () => [];
  getGroupByID = () => undefined;
}

const herdsman = require.resolve("zigbee-herdsman");
const original = require(herdsman);
require.cache[herdsman].exports = { ...original, Controller: EmptyNetwork };

const { Controller } = require("zigbee2mqtt/dist/controller");
new Controller(process.exit, process.exit).start();
