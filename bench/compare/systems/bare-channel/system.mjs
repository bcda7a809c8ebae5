// hls.js alone, beside a data channel from the page to itself. It shows what the transport costs.
// In a tree of three viewers at 6 Mbit/s, each sends and receives 4 Mbit/s on average.
export const variants = { default: { mbps: 4 } };

export async function start(_, { mbps }) {
  return { options: { mbps }, end() {} };
}
