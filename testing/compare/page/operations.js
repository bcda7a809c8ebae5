// The operations whose CPU time costs/main.mjs measures. Each one runs in a task of its own after a
// pause, as in a viewer, because waking a thread can cost more than the work.
import { runWorkload } from "./workload.js";

const links = [];
let received = 0;

const next = (target, type) =>
  new Promise((resolve) => target.addEventListener(type, resolve, { once: true }));

/** Each function prepares an operation on so many bytes, and returns it. */
const OPERATIONS = {
  timer: () => () => undefined,
  send(size) {
    const message = new Uint8Array(size);
    return () => links[0].data.send(message);
  },
  fetch: (size) => async () => {
    const response = await fetch(`/${size}.bin`);
    if (!response.ok) throw new Error(`status ${response.status} for ${response.url}`);
    const reader = response.body.getReader();
    while (!(await reader.read()).done);
  },
  hash(size) {
    const bytes = new Uint8Array(size);
    return () => crypto.subtle.digest("SHA-256", bytes);
  },
  async verify(size) {
    const bytes = new Uint8Array(size);
    const keys = await crypto.subtle.generateKey("Ed25519", false, ["sign", "verify"]);
    const signature = await crypto.subtle.sign("Ed25519", keys.privateKey, bytes);
    return () => crypto.subtle.verify("Ed25519", keys.publicKey, signature, bytes);
  },
};

async function repeat({ name, size, count, pauseMs }) {
  const operation = await OPERATIONS[name](size);
  for (let done = 0; done < count; done++) {
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
    await operation();
  }
}

/** Makes a connection with the two channels of Espalier's links. Returns its offer or its answer. */
async function describeLink(offer) {
  const connection = new window.RTCPeerConnection();
  const data = connection.createDataChannel("data", { negotiated: true, id: 0 });
  const unreliable = { ordered: false, maxRetransmits: 0 };
  connection.createDataChannel("ping", { negotiated: true, id: 1, ...unreliable });
  data.binaryType = "arraybuffer";
  data.onmessage = () => (received += 1);
  links.push({ connection, data, opened: next(data, "open") });
  if (offer) await connection.setRemoteDescription(offer);
  await connection.setLocalDescription();
  while (connection.iceGatheringState !== "complete")
    await next(connection, "icegatheringstatechange");
  return connection.localDescription.toJSON();
}

/** Takes the answer to the newest offer, and waits until the link is open. */
async function openLink(answer) {
  const { connection, opened } = links.at(-1);
  await connection.setRemoteDescription(answer);
  await opened;
}

function closeLinks() {
  for (const { connection } of links.splice(0)) connection.close();
}

window.operations = {
  ...{ runWorkload, repeat, describeLink, openLink, closeLinks },
  countReceived: () => received,
};
