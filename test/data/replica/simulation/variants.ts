/** Patches of `src/integrations/merging`: the mistakes that the simulation must detect, and two changes that it must tolerate. */
import type { Patch } from "../../../simulation/mutation/mutant.ts";
import type { Property } from "./journal.ts";
import type { Plan } from "./plan.ts";

export interface Variant {
  readonly name: string;
  readonly patches: readonly Patch[];
  /** Makes the conditions for the mistake more frequent, or excludes other ways to detect it. */
  readonly plan?: Partial<Plan>;
}

export interface FaultyVariant extends Variant {
  readonly description: string;
  /** Other violations do not count as a detection. */
  readonly violates: Property;
  /** The first seed that detects it. */
  readonly seed: number;
}

function patch(file: string, text: string, replacement: string): Patch {
  return { file: `src/integrations/merging/${file}`, text, replacement };
}

/** With one process for each site and no write in doubt, only the loss of a site's data can make two writes collide. */
const DATA_LOSS: Partial<Plan> = {
  faults: ["restore", "restore", "wipe", "copy", "partition"],
  maxProcessesPerSite: 1,
  unknownRate: 0,
  impatienceRate: 0,
};
/** The fewer runs a link begins for other reasons, the longer a gap stays. */
const ROLLBACKS: Partial<Plan> = { faults: ["rollback"], faultRate: 0.1, unknownRate: 0, paceMs: 1_500, steps: 50 };
/** A writer must write the same key before and after a restore. */
const REUSE: Partial<Plan> = {
  ...DATA_LOSS,
  faults: ["restore", "restore", "copy"],
  items: ["key tea"],
  paceMs: 300,
  steps: 60,
};
const DOUBT: Partial<Plan> = { faults: ["unknown outcomes", "outage"], unknownRate: 0.2, impatienceRate: 0.4 };

const MAP_WRITER = "writer: isCurrent ? writer : undefined";

/** The map continues from the number in the stored record. */
function mapWriter(id: string): Patch {
  return patch("map.ts", MAP_WRITER, `writer: ((id) => ({ id, number: record.writers.get(id) ?? 0 }))(${id})`);
}

const STORED_ID = `
import { Kv as RootKv } from "../../client/kv/kv.ts";
async function storedId(site, options) {
  const kv = RootKv.on(site.kv.store);
  const id = (await kv.get("site-id", options))?.value ?? site.newId();
  await kv.put("site-id", id, options);
  return id;
}`;

/** The set of sites stands for the acknowledgements that a real protocol would collect. */
const PURGE = `
const holders = new Map();
async function purge(end) {
  const { kv } = end.site;
  for (const entry of await end.request((call) => Array.fromAsync(kv.range({ prefix: "map/" }, call)))) {
    if (!Buffer.from(entry.value).includes('"values":[]')) continue;
    holders.set(entry.key, (holders.get(entry.key) ?? new Set()).add(kv.store.state.endpoint));
    if (holders.get(entry.key).size === 4) await end.request((call) => kv.delete(entry.key, call));
  }
}`;

function prepend(file: string, declaration: string, code: string): Patch {
  return patch(file, `\n${declaration}`, `\n${code}\n${declaration}`);
}

/** Simpler designs that lose writes. */
export const REJECTED_DESIGNS: readonly FaultyVariant[] = [
  {
    name: "site-name-as-writer",
    description: "A map's writer is the name of its site.",
    violates: "no write is lost",
    seed: 2,
    plan: REUSE,
    patches: [mapWriter("site.kv.store.state.endpoint")],
  },
  {
    name: "stored-random-id",
    description: "A map's writer is a random ID that the site's store keeps.",
    violates: "no write is lost",
    seed: 8,
    plan: REUSE,
    patches: [mapWriter("await storedId(site, read)"), prepend("map.ts", "type MapDraft", STORED_ID)],
  },
  {
    name: "trusting-stored-numbers",
    description: "A map's writer belongs to a process, but takes its number from the store.",
    violates: "no write is lost",
    seed: 3,
    plan: REUSE,
    patches: [mapWriter("writer?.id ?? site.newId()")],
  },
  {
    name: "no-full-comparison",
    description: "Once a link has caught up, it only follows the watches.",
    violates: "sites agree",
    seed: 2,
    plan: DATA_LOSS,
    patches: [
      patch(
        "sync/link.ts",
        "this.#checkSize(await compare(",
        "if (this.lastSyncedAt === null) this.#checkSize(await compare(",
      ),
    ],
  },
  {
    name: "purging-tombstones",
    description: "A link removes the record of a deleted key once all sites have it.",
    violates: "no replaced value returns",
    seed: 11,
    plan: {
      ...DATA_LOSS,
      faults: ["restore"],
      faultRate: 0.1,
      items: ["key tea", "key milk", "key rice"],
      paceMs: 4_000,
    },
    patches: [
      patch(
        "sync/link.ts",
        "this.#retries.reset();",
        "this.#retries.reset(); await purge(local); await purge(remote);",
      ),
      prepend("sync/link.ts", "const CHECK_MS", PURGE),
    ],
  },
];

/** Mistakes that this implementation could make. */
export const MISTAKES: readonly FaultyVariant[] = [
  {
    name: "skipping-lost-numbers",
    description: "A map's writer continues with its own number although a restore has removed its last value.",
    violates: "no write is lost",
    seed: 50,
    plan: REUSE,
    patches: [patch("map.ts", MAP_WRITER, "writer")],
  },
  {
    name: "writer-kept-in-doubt",
    description: "A writer uses its number again after an unknown outcome.",
    violates: "no write is lost",
    seed: 7,
    plan: DOUBT,
    patches: [patch("local-writes.ts", "if (commit.doubt === null) this.#remember(", "this.#remember(")],
  },
  {
    name: "addition-repeated",
    description: "An addition starts again after an unknown outcome, with a new writer.",
    violates: "no write counts twice",
    seed: 1,
    plan: DOUBT,
    patches: [
      patch(
        "local-writes.ts",
        "await retrying(commit, site, (call) => site.replace([replacement], call));",
        `await retrying(commit, site, (call) => site.replace([replacement], call));
        if (commit.doubt !== null) return (commit.doubt = null), await this.#commit(commit, target, undefined);`,
      ),
    ],
  },
  {
    name: "doubt-reported-as-failure",
    description: "A caller that leaves a shared commit gets its timeout, although the write has been sent.",
    violates: "a failed write has no effect",
    seed: 5,
    plan: DOUBT,
    patches: [patch("local-writes.ts", "commit.isFixed = true;", "")],
  },
  {
    name: "seen-ignored",
    description: "A write replaces all local values, whatever it has seen.",
    violates: "no write is lost",
    seed: 1,
    patches: [
      patch("map.ts", "replaced ?? draft.record.writers", "new Map([...(replaced ?? []), ...draft.record.writers])"),
    ],
  },
  {
    name: "highest-total-wins",
    description: "Counter records merge by their totals, which loses negative additions.",
    violates: "no write is lost",
    seed: 1,
    patches: [
      patch(
        "counter-record.ts",
        "a.number > b.number || (a.number === b.number && a.total > b.total)",
        "a.total > b.total",
      ),
    ],
  },
  {
    name: "token-chain-unchecked",
    description: "A link does not notice a restore from the previous token in an event.",
    violates: "caught up means copied",
    seed: 10,
    plan: DATA_LOSS,
    patches: [patch("sync/token-chain.ts", "previous.value !== this.last.value", "false")],
  },
  {
    name: "own-writes-unconfirmed",
    description: "A link assumes that a store still has what the link wrote, although the watch never delivered it.",
    violates: "caught up means copied",
    seed: 14,
    plan: ROLLBACKS,
    patches: [
      patch(
        "sync/copy.ts",
        "target.tokens.track(() => target.site.replace(merges, call))",
        "target.site.replace(merges, call)",
      ),
    ],
  },
  {
    name: "reads-unconfirmed",
    description: "A link assumes that a store still has what the link read, although the watch never delivered it.",
    violates: "caught up means copied",
    seed: 8,
    plan: { ...ROLLBACKS, topology: "mesh" },
    patches: [
      patch(
        "sync/copy.ts",
        "end.tokens.track(() => end.site.readWithToken(paths, call))",
        "end.site.readWithToken(paths, call)",
      ),
    ],
  },
  {
    name: "records-watch-unconfirmed",
    description: "A link relies on events of the records that the watch of the token never delivered.",
    violates: "caught up means copied",
    seed: 21,
    plan: ROLLBACKS,
    patches: [patch("sync/feed.ts", "tokens.unconfirmed.add(token.value);", "")],
  },
  {
    name: "watches-in-different-histories",
    description: "A link does not compare the tokens that its two watches deliver.",
    violates: "caught up means copied",
    seed: 3,
    plan: ROLLBACKS,
    patches: [
      patch(
        "sync/feed.ts",
        "if (tokenIn(entry).value !== token.value || !tokens.extend(tokenIn(previous), token))",
        "tokens.unconfirmed.delete(token.value); if (!tokens.extend(tokenIn(previous), tokenIn(entry)))",
      ),
    ],
  },
  {
    name: "caught-up-before-copy",
    description: "A link reports that it has caught up while it is still copying.",
    violates: "caught up means copied",
    seed: 2,
    patches: [patch("sync/feed.ts", "this.#copied < received;", "false;")],
  },
];

/** The unchanged product, on a plan like those of the `*-unconfirmed` variants. */
export const FREQUENT_ROLLBACKS: Variant = {
  name: "frequent-rollbacks",
  plan: { ...ROLLBACKS, faults: ["rollback", "rollback", "reopened link"] },
  patches: [],
};

/** Lets a run with a few records reach several pages and batches, a full buffer, and forgotten writers. */
export const SMALL_LIMITS: Variant = {
  name: "small-limits",
  patches: [
    patch("sync/compare.ts", "PAGE_SIZE = 2_000", "PAGE_SIZE = 3"),
    patch("sync/batches.ts", "BATCH_BYTES = 256 * 1_024", "BATCH_BYTES = 400"),
    patch("sync/feed.ts", "BUFFER_BYTES = 2 * 1_024 * 1_024", "BUFFER_BYTES = 700"),
    patch("sync/link-end.ts", "MAX_ECHOES = 10_000", "MAX_ECHOES = 2"),
    patch("site.ts", "MAX_REPLACED = 32", "MAX_REPLACED = 1"),
    patch("map.ts", "PAGE_SIZE = 128", "PAGE_SIZE = 1"),
    patch("local-writes.ts", "MAX_WRITES_PER_COMMIT = 256", "MAX_WRITES_PER_COMMIT = 2"),
    patch("local-writes.ts", "MEMORY_BYTES = 32 * 1_024 * 1_024", "MEMORY_BYTES = 500"),
    // The order of keys now decides what a page holds, so the IDs must not depend on earlier runs in this process.
    patch("site.ts", " + ++drawnIds", ""),
  ],
};

/** Thin and short-lived links, which store their position after every key. */
export const POOR_NETWORKS: Variant = {
  name: "poor-networks",
  plan: { hasPoorNetworks: true },
  patches: [
    ...SMALL_LIMITS.patches,
    patch("sync/position.ts", "KEYS_PER_SAVE = 128", "KEYS_PER_SAVE = 1"),
    patch("sync/compare.ts", "FIRST_PAGE_SIZE = 128", "FIRST_PAGE_SIZE = 2"),
  ],
};

/** A copy of a site resumes its processes from a memory snapshot. That may lose writes, but the sites must still agree. */
export const CLONED_MEMORY: Variant = {
  name: "cloned-memory",
  plan: { faults: ["copy", "copy", "restore", "partition"], faultRate: 0.1, items: ["key tea", "counter sold"] },
  patches: [
    patch(
      "local-writes.ts",
      "\n  #take(",
      "\n  adopt(other) { for (const [id, writer] of other.#writers) this.#remember(id, writer); }\n  #take(",
    ),
    prepend(
      "replica.ts",
      "interface ClientWrites",
      `export function cloneMemory(from, to) {
        new Replica(to, "any");
        for (const [kind, writes] of Object.entries(writesOf.get(from) ?? {})) writesOf.get(to)[kind].adopt(writes);
      }`,
    ),
    patch("index.ts", "type Replica, replica }", "cloneMemory, replica }"),
  ],
};
