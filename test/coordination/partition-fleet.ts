/** Processes that divide the partitions "rooms" on an in-memory store, in virtual time. */
import { once } from "node:events";
import { Quorate } from "../../src/api/quorate.ts";
import { readOwnership } from "../../src/client/coordination/partitions/ownership.ts";
import { Participants } from "../../src/client/coordination/testing/participants.ts";

export const TTL_MS = 10_000;
export const ignore = () => undefined;
export const untilAborted = ({ signal }) => once(signal, "abort");

export class Fleet extends Participants {
  /** Each start of a handler. */
  runs = [];
  warnings = [];
  count = 12;

  connect(Client = Quorate) {
    const client = this.client();
    const warn = (fields, message) => void this.warnings.push(`${fields.code} ${message}`);
    const q = new Client(client.store, { logger: { debug: ignore, info: ignore, error: ignore, warn } });
    return { ...client, q, sleep: (ms) => new Promise((resolve) => void client.store.clock.after(ms, resolve)) };
  }

  async start(value, { handler = untilAborted, Client, set, ...options } = {}) {
    const client = this.connect(Client);
    const stop = new AbortController();
    const run = (owned) => {
      this.runs.push({ ...owned, value, process: client.process });
      return handler(owned, client);
    };
    const rooms = client.q.partitions("rooms", { count: this.count, ...set });
    const ended = rooms.own(run, { value, signal: stop.signal, ...options });
    const kill = () => {
      client.process.kill();
      this.runs = this.runs.filter(({ process }) => process !== client.process);
    };
    await this.advance(100);
    return { ...client, stop, ended, kill };
  }

  /** Cuts `clients` off. As on a member that restarts, the owners' leases then have a whole TTL left. */
  async outage(clients, ms) {
    for (const { store } of clients) store.faults.refuse(ms);
    for (let left = ms; left > 0; left -= 1_000) {
      await this.advance(Math.min(left, 1_000));
      for (const { hold } of this.runs) this.server.renew(hold.session.id);
    }
  }

  /** The number of running handlers, by process. */
  get shares() {
    const live = Map.groupBy(
      this.runs.filter(({ signal }) => !signal.aborted),
      ({ value }) => value,
    );
    return Object.fromEntries([...live].map(([value, { length }]) => [value, length]));
  }

  get members() {
    return this.keys("partitions/rooms//member/").length;
  }

  async failures() {
    return (await this.runUntil(readOwnership(this.client().store, "rooms", {}))).failures;
  }

  warned(text) {
    return this.warnings.filter((warning) => warning.includes(text));
  }
}
