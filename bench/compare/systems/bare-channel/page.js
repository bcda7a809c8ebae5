import Hls from "hls.js";

/** The size of Espalier's messages on an uplink of 10 Mbit/s. */
const MESSAGE = new Uint8Array(20_480);

async function sendToItself(mbps, received) {
  const [from, to] = [new globalThis.RTCPeerConnection(), new globalThis.RTCPeerConnection()];
  from.onicecandidate = ({ candidate }) => to.addIceCandidate(candidate);
  to.onicecandidate = ({ candidate }) => from.addIceCandidate(candidate);
  to.ondatachannel = ({ channel }) => (channel.onmessage = ({ data }) => received(data.byteLength));
  const channel = from.createDataChannel("data");
  const pause = (MESSAGE.length * 8) / mbps / 1000;
  channel.onopen = () => setInterval(() => channel.send(MESSAGE), pause);
  await from.setLocalDescription();
  await to.setRemoteDescription(from.localDescription);
  await to.setLocalDescription();
  await from.setRemoteDescription(to.localDescription);
}

export function createPlayer({ hls: config, mbps }) {
  let toPeers = 0;
  sendToItself(mbps, (bytes) => (toPeers += bytes));
  return { hls: new Hls(config), statistics: () => ({ fromPeers: 0, toPeers }) };
}
