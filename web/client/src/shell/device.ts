/** What the browser reveals about its device and network. Both may change during a session. */
import { listen } from "../compat/signals.js";
import { NatClass } from "../gen/espalier/v1/peer_pb.js";
import { isIos } from "./browser.js";
import { localIpv4, observeNat } from "./nat.js";

export interface Profile {
  readonly mobile: boolean;
  /** Whether data costs money or should be saved. */
  readonly metered: boolean;
  readonly onBattery: boolean;
  /** Whether it is known to be on Wi-Fi or a cable and to have enough power, and shows the page. */
  readonly canSpare: boolean;
  readonly nat: NatClass;
  readonly localIpv4?: number;
}

interface Connection extends EventTarget {
  readonly saveData?: boolean;
  readonly type?: string;
}

interface Battery extends EventTarget {
  readonly charging: boolean;
  /** From 0 to 1. */
  readonly level: number;
}

/** APIs that not every browser has. */
interface Known {
  readonly connection?: Connection;
  readonly getBattery?: () => Promise<Battery>;
}

const MOBILE = /Android|Mobile/;

export class Device {
  readonly #known = navigator as Navigator & Known;
  #battery: Battery | undefined;
  #nat = NatClass.UNSPECIFIED;
  #observations = 0;
  readonly #closed = new AbortController();
  #told = JSON.stringify(this.profile);

  /** `changed` is called whenever the {@link profile} has changed. */
  constructor(private readonly changed: () => void) {
    this.#follow(this.#known.connection, "change");
    this.#follow(globalThis.document, "visibilitychange");
    this.#known
      .getBattery?.()
      .then((battery) => {
        this.#battery = battery;
        this.#follow(battery, "chargingchange");
        this.#follow(battery, "levelchange");
        this.#tell();
      })
      .catch(() => undefined);
  }

  #follow(target: EventTarget | undefined, type: string): void {
    if (target) listen(target, type, this.#tell, this.#closed.signal);
  }

  readonly #tell = (): void => {
    const profile = JSON.stringify(this.profile);
    if (profile === this.#told || this.#closed.signal.aborted) return;
    this.#told = profile;
    this.changed();
  };

  get profile(): Profile {
    const { connection, userAgent } = this.#known;
    const isOnLan = connection?.type === "wifi" || connection?.type === "ethernet";
    const hasPower =
      this.#battery !== undefined && (this.#battery.charging || this.#battery.level > 0.5);
    return {
      mobile: MOBILE.test(userAgent) || isIos(this.#known),
      metered: connection?.saveData === true || connection?.type === "cellular",
      onBattery: this.#battery?.charging === false,
      canSpare: isOnLan && hasPower && !document.hidden,
      nat: this.#nat,
      localIpv4,
    };
  }

  /**
   * Determines the local address, and the type of NAT if the node has STUN ports. This is repeated
   * for each session, because the network may have changed.
   */
  async observeLine(host: string, ports: readonly number[]): Promise<void> {
    const turn = (this.#observations += 1);
    const take = (nat: NatClass): void => {
      if (turn !== this.#observations || this.#closed.signal.aborted) return;
      if (ports[1]) this.#nat = nat;
      this.#tell();
    };
    // The local address decides the site, and must not wait for a port that is silent.
    setTimeout(this.#tell, 1_000);
    const nat = await observeNat(host, ports, take).catch(() => NatClass.UNSPECIFIED);
    take(nat === NatClass.UNSPECIFIED ? this.#nat : nat);
  }

  close(): void {
    this.#closed.abort();
  }
}
