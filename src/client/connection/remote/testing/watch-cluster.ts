/**
 * Simulates members that share one log. A test decides how much of the log each member has applied. Each member serves
 * watches from its own keyspace as a real member does: in order, with fragmented responses and accurate progress
 * notifications.
 */
import type { SeededRandom } from "../../../../server/consensus/random.ts";
import { type Command, encodeCommand } from "../../../../server/state-machine/command.ts";
import { Keyspace } from "../../../../server/state-machine/keyspace.ts";
import type { Watcher } from "../../../../server/state-machine/watch.ts";
import { WatchHub } from "../../../../server/state-machine/watch-hub.ts";
import { byteString } from "../../../../shared/wire/byte-string.ts";
import type { WatchEvent, WatchResponse } from "../../../../shared/wire/kv.ts";
import * as methods from "../../../../shared/wire/methods.ts";
import type { WatchBatch } from "../../store.ts";
import type { ScriptedMember, ScriptedStream } from "./scripted-member.ts";
import { header } from "./store-fixture.ts";

interface Creation {
  readonly watchId: bigint;
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
  readonly startRevision: bigint;
  readonly filters: readonly number[];
}

type StreamRequest =
  | { readonly case: "createRequest"; readonly value: Creation }
  | { readonly case: "cancelRequest"; readonly value: { readonly watchId: bigint } }
  | { readonly case: "progressRequest" };

/** The values of etcd's watch filter enum. */
const NO_PUT = 0;
const NO_DELETE = 1;

export class WatchCluster {
  readonly log: Command[] = [];
  /** The reference keyspace: it has every command applied and is never compacted. */
  readonly reference: Keyspace = new Keyspace();
  readonly members: readonly WatchingMember[];

  constructor(scripted: readonly ScriptedMember[], random: SeededRandom) {
    this.members = scripted.map((member) => new WatchingMember(member, this, random));
  }

  get revision(): number {
    return this.reference.revision;
  }

  commit(command: Command): void {
    this.log.push(command);
    if (command.type !== "compact") this.reference.apply(encodeCommand(command));
  }

  /** Returns the batches that a watch of all keys must deliver from `startRevision`. */
  expected(startRevision: number, without: readonly WatchEvent["type"][]): WatchBatch[] {
    const batches = new Map<number, WatchEvent[]>();
    const hub = new WatchHub(this.reference);
    const noPut = without.includes("put");
    const noDelete = without.includes("delete");
    hub.watch(
      { key: "\0", rangeEnd: "\0", startRevision, prevKv: false, noPut, noDelete },
      {
        events: (_, events) => {
          for (const event of events) {
            const { modRevision } = event.kv;
            const batch = batches.get(modRevision);
            if (batch === undefined) batches.set(modRevision, [event]);
            else batch.push(event);
          }
          return true;
        },
        compacted: () => undefined,
      },
    );
    while (hub.catchUp(1_000));
    return Array.from(batches, ([revision, events]) => ({ revision, events }));
  }
}

class WatchingMember {
  readonly scripted: ScriptedMember;
  readonly #cluster: WatchCluster;
  readonly #random: SeededRandom;
  readonly #keyspace = new Keyspace();
  readonly #hub: WatchHub;
  #applied = 0;

  constructor(scripted: ScriptedMember, cluster: WatchCluster, random: SeededRandom) {
    this.scripted = scripted;
    this.#cluster = cluster;
    this.#random = random;
    this.#hub = new WatchHub(this.#keyspace);
    scripted.on(methods.status, () => ({ version: "3.6.0" }));
    scripted.onStream = (stream) => this.#serve(stream);
  }

  /** Applies up to `commands` more commands from the log. */
  catchUp(commands: number): void {
    const upTo = Math.min(this.#cluster.log.length, this.#applied + commands);
    while (this.#applied < upTo) {
      const command = this.#cluster.log[this.#applied++] as Command;
      if (command.type === "compact") this.#hub.publish();
      this.#keyspace.apply(encodeCommand(command));
      if (command.type === "compact") this.#hub.compacted();
      if (this.#random.bernoulli(0.5)) this.#hub.publish();
    }
    this.#hub.publish();
    while (this.#hub.catchUp(100));
  }

  #serve(stream: ScriptedStream): void {
    const watching = new Map<number, Watcher>();
    const send = (watchId: number, revision: number, overrides: Partial<WatchResponse> = {}): void =>
      stream.send({ header: header(revision), watchId, ...EMPTY_RESPONSE, ...overrides });
    stream.onRequest = ({ requestUnion: streamRequest }: { readonly requestUnion: StreamRequest }) => {
      const { revision } = this.#keyspace;
      switch (streamRequest.case) {
        case "createRequest":
          this.#create(streamRequest.value, stream, watching, send);
          break;
        case "cancelRequest": {
          const id = Number(streamRequest.value.watchId);
          watching.get(id)?.cancel();
          if (watching.delete(id)) send(id, revision, { canceled: true });
          break;
        }
        case "progressRequest": {
          const isCaughtUp = ({ nextRevision, request }: Watcher): boolean =>
            nextRevision === revision + 1 && request.startRevision <= revision;
          if ([...watching.values()].every(isCaughtUp)) send(-1, revision);
          break;
        }
      }
    };
  }

  #create(
    { watchId, key, rangeEnd, startRevision, filters }: Creation,
    stream: ScriptedStream,
    watching: Map<number, Watcher>,
    send: (watchId: number, revision: number, overrides?: Partial<WatchResponse>) => void,
  ): void {
    const id = Number(watchId);
    if (byteString(key) === byteString(rangeEnd) && key[0] !== 0) {
      const cancelReason = "mvcc: watcher range is empty";
      return send(-1, this.#keyspace.revision, { created: true, canceled: true, cancelReason });
    }
    const request = {
      key: byteString(key),
      rangeEnd: byteString(rangeEnd),
      startRevision: Number(startRevision),
      prevKv: false,
      noPut: filters.includes(NO_PUT),
      noDelete: filters.includes(NO_DELETE),
    };
    send(id, this.#keyspace.revision, { created: true });
    const watcher = this.#hub.watch(request, {
      events: (source, events, revision) => {
        if (stream.isClosed) source.cancel();
        else this.#sendEvents(id, events, revision, send);
        return true;
      },
      compacted: (_, compactRevision) => {
        watching.delete(id);
        send(id, 0, { canceled: true, compactRevision });
      },
    });
    watching.set(id, watcher);
    while (this.#hub.catchUp(100));
  }

  /** Sends the events in one response, or splits them into fragments at random points. */
  #sendEvents(
    id: number,
    events: readonly WatchEvent[],
    revision: number,
    send: (watchId: number, revision: number, overrides?: Partial<WatchResponse>) => void,
  ): void {
    let rest = events;
    while (rest.length > 1 && this.#random.bernoulli(0.4)) {
      const cut = 1 + this.#random.below(rest.length - 1);
      send(id, revision, { events: rest.slice(0, cut), fragment: true });
      rest = rest.slice(cut);
    }
    if (rest.length > 0) send(id, revision, { events: rest });
  }
}

const EMPTY_RESPONSE = {
  created: false,
  canceled: false,
  compactRevision: 0,
  cancelReason: "",
  fragment: false,
  events: [],
};
