/** Tests what an uplink claims before it has sent anything. The tests of `peer/core` have its controller. */
import { expect, test } from "vitest";
import { Uplink } from "../src/engine/uplink.js";

test.each([
  [false, 3e6, 9e6],
  [true, 3e6, 3e6],
  [false, 0, 0],
])(
  "without stripes, an uplink claims one copy (limit: %s, offer: %d)",
  (isLimited, offer, claim) => {
    const uplink = new Uplink(isLimited);
    uplink.setOffer(offer, 0);
    uplink.need(9e6, 0);
    expect(uplink.spareBps).toBe(claim);
    uplink.need(0, 1_000);
    expect(uplink.spareBps).toBe(offer);
  },
);
