/**
 * The network of a scripted cluster. Messages arrive immediately and in order, unless the script cuts the link,
 * drops messages of that type, or holds them for later delivery.
 */
import type { MemberId } from "../../../../environment.ts";
import { ScriptError } from "./scenario-file.ts";

/** A message in flight. A snapshot transfer is also a packet, of type `snapshot`. */
export interface Packet {
  readonly from: MemberId;
  readonly to: MemberId;
  /** The protocol's name for the message type. */
  readonly type: string;
  /** The message as printed in transcripts. */
  readonly text: string;
  readonly onDelivered: () => void;
  /** Called when the packet is dropped. */
  readonly onDropped: () => void;
}

/** Selects packets. A null field matches any value. */
export interface Filter {
  readonly type: string | null;
  readonly from: MemberId | null;
  readonly to: MemberId | null;
}

export type SendOutcome = "sent" | "held" | "lost";

export class Network {
  /** The packets that the script is holding back, oldest first. */
  readonly held: Packet[] = [];
  readonly #cutLinks = new Set<string>();
  readonly #holdFilters: Filter[] = [];
  readonly #dropFilters: Filter[] = [];

  /** Cuts the link in one direction. */
  cut(from: MemberId, to: MemberId): void {
    this.#cutLinks.add(`${from} ${to}`);
  }

  /** Restores the link in one direction. */
  restore(from: MemberId, to: MemberId): void {
    this.#cutLinks.delete(`${from} ${to}`);
  }

  /** Restores all links and removes all drop filters. Hold filters and held packets are unaffected. */
  heal(): void {
    this.#cutLinks.clear();
    this.#dropFilters.length = 0;
  }

  hold(filter: Filter): void {
    this.#holdFilters.push(filter);
  }

  /** Drops all later packets that match the filter, until `heal`. */
  ignore(filter: Filter): void {
    this.#dropFilters.push(filter);
  }

  /** Removes the hold filter that equals `filter`. Packets that are already held stay held. */
  stopHolding(filter: Filter): void {
    const position = this.#holdFilters.findIndex((each) => sameFilter(each, filter));
    if (position < 0) throw new ScriptError(`no hold matches this filter: ${describeFilter(filter)}`);
    this.#holdFilters.splice(position, 1);
  }

  stopHoldingAll(): void {
    this.#holdFilters.length = 0;
  }

  isCut(from: MemberId, to: MemberId): boolean {
    return this.#cutLinks.has(`${from} ${to}`);
  }

  /** Decides whether an outgoing packet is sent, lost or held. A held packet is added to `held`. */
  route(packet: Packet): SendOutcome {
    if (this.isCut(packet.from, packet.to) || this.#dropFilters.some((filter) => matches(filter, packet)))
      return "lost";
    if (!this.#holdFilters.some((filter) => matches(filter, packet))) return "sent";
    this.held.push(packet);
    return "held";
  }

  /**
   * Returns the held packets that match the filter, oldest first.
   * @throws ScriptError if none matches. The message lists the held packets.
   */
  find(filter: Filter): Packet[] {
    const matching = this.held.filter((packet) => matches(filter, packet));
    if (matching.length > 0) return matching;
    const list = this.held.map(({ from, to, text }) => `    ${from} -> ${to} ${text}`).join("\n");
    const details = list === "" ? ": there are no held messages" : `. Held messages:\n${list}`;
    throw new ScriptError(`no ${describeFilter(filter)} is held${details}`);
  }

  /** Removes a packet from `held` and returns it. */
  take(packet: Packet): Packet {
    this.held.splice(this.held.indexOf(packet), 1);
    return packet;
  }
}

function matches(filter: Filter, packet: Packet): boolean {
  return (
    (filter.type === null || filter.type === packet.type) &&
    (filter.from === null || filter.from === packet.from) &&
    (filter.to === null || filter.to === packet.to)
  );
}

function sameFilter(a: Filter, b: Filter): boolean {
  return a.type === b.type && a.from === b.from && a.to === b.to;
}

function describeFilter({ type, from, to }: Filter): string {
  return `${type ?? "message"} ${from ?? "*"} -> ${to ?? "*"}`;
}
