/**
 * Generates the states and steps of one three-phase transaction. A request, once sent, may execute at any time, any
 * number of times, or never. Its reply arrives or is lost. No step is ever forced, so this includes every crash and
 * partition.
 *
 * Values are interned as numbers, and each step of a machine is computed once.
 */
import {
  abandon,
  coordinate,
  type Operation,
  type Reply,
  type Request,
  type Run,
  receive,
  recover,
  retry,
} from "../../three-phase/run.ts";
import { participantIds } from "../model.ts";
import { Interned } from "../tables.ts";
import type { Bounds } from "./bounds.ts";
import { hasDecided } from "./progress.ts";
import { execute, type Site } from "./site.ts";

export interface State {
  readonly sites: readonly number[];
  /** For each participant, a bitmask of the operations that may still arrive. */
  readonly sent: readonly number[];
  /** The interned state of each run, starting with the coordinator's. */
  readonly runs: readonly number[];
  /** True once the retention period has passed. The coordinator has then stopped, and cleanup may run. */
  readonly expired: boolean;
}

type Visit = (next: State, describe: () => string) => void;

/** A run's state, split into a part for each participant and a common part. */
interface RunView {
  readonly common: number;
  /** For each participant, a bitmask of the pending operations. */
  readonly pending: readonly number[];
  /** For each participant, its pending operations and whether it is a recipient, as one character. */
  readonly keys: readonly string[];
}

const MAX_OPERATIONS = 31;
/**
 * Operations whose replies carry no information and only trigger further requests. Losing such a reply is equivalent to
 * losing those requests.
 */
const ACKNOWLEDGED: ReadonlySet<Operation["type"]> = new Set(["finish", "decide", "delete"]);

export class World {
  readonly sites: Interned<Site> = new Interned();
  readonly runs: Interned<Run> = new Interned();
  readonly #operations = new Interned<Operation>();
  readonly #replies = new Interned<Reply>();
  readonly #keyParts = new Interned<unknown>();
  readonly #views: RunView[] = [];
  readonly #executed: (readonly [site: number, reply: number])[][][] = [];
  readonly #received: number[][] = [];
  readonly #obsolete: number[][] = [];
  readonly #timedOut: number[] = [];
  readonly #bounds: Bounds;
  readonly #names: readonly string[];

  constructor(bounds: Bounds) {
    this.#bounds = bounds;
    this.#names = participantIds(bounds.participants);
  }

  /**
   * Returns the initial state. All runs exist from the start, because a late start is equivalent to delayed requests.
   */
  initial(): State {
    const names = this.#names;
    const sites = names.map((): Site => ({ record: null, branch: "working" }));
    let coordinator = coordinate({ id: "c", participants: names, createdAt: 0 });
    for (const request of this.#bounds.from === "pre-commit" ? coordinator.pending : []) {
      const at = names.indexOf(request.to);
      const [site, reply] = execute(sites[at] as Site, request, "yes");
      sites[at] = site;
      coordinator = receive(coordinator, request, reply);
    }
    const recoveries = this.#bounds.recoveries.map((kind, at) => {
      const participants = kind.startsWith("uninformed") ? [] : names;
      return recover({
        id: `r${at + 1}`,
        participants,
        createdAt: 0,
        foundAt: "p1",
        expired: kind.endsWith("cleanup"),
      });
    });
    return this.#send({
      sites: sites.map((site) => this.sites.numberOf(site)),
      sent: names.map(() => 0),
      runs: [coordinator, ...recoveries].map((run) => this.runs.numberOf(run)),
      expired: false,
    });
  }

  /** Returns a key that is equal for states that differ only by a permutation of the participants. */
  keyOf({ sites, sent, runs, expired }: State): string {
    const views = runs.map((run) => this.#view(run));
    const columns = sites.map((site, at) => {
      const bits = sent[at] as number;
      let column = String.fromCharCode(site, bits & 0xffff, bits >>> 16);
      for (const { keys } of views) column += keys[at];
      return column;
    });
    return [...columns.sort(), String.fromCharCode(Number(expired), ...views.map(({ common }) => common))].join("");
  }

  /** Whether the run can take steps in this state. */
  isActive({ expired }: State, run: number): boolean {
    return this.runs.at(run).role !== (expired ? "coordinator" : "cleanup");
  }

  /** Visits every possible next state. */
  forEachStep(state: State, visit: Visit): void {
    for (const [at, bits] of state.sent.entries()) {
      for (let operation = 0; bits >>> operation !== 0; operation++) {
        if ((bits >>> operation) & 1) this.#deliver(state, at, operation, visit);
      }
    }
    for (const [index, run] of state.runs.entries()) {
      if (!this.isActive(state, run)) {
        if (!state.expired) visit(this.#send({ ...state, expired: true }), () => "the retention period passes");
        continue;
      }
      const next = (this.#timedOut[run] ??= this.runs.numberOf(retry(abandon(this.runs.at(run)))));
      if (next !== run) this.#advance(state, index, next, visit, () => "a timer fires");
    }
  }

  #deliver(state: State, at: number, operation: number, visit: Visit): void {
    for (const [site, reply] of this.#execute(state.sites[at] as number, operation)) {
      const after = site === state.sites[at] ? state : { ...state, sites: state.sites.with(at, site) };
      const describe = (): string => {
        const { record, branch } = this.sites.at(site);
        const request = Object.values(this.#operations.at(operation)).filter((value) => typeof value !== "object");
        return `${this.#names[at]} executes ${request.join(" ")}: record ${record?.state ?? "missing"}, branch ${branch}`;
      };
      let mayLoseReply = after !== state;
      for (const [index, run] of state.runs.entries()) {
        const isPending = (((this.#view(run).pending[at] as number) >>> operation) & 1) === 1;
        if (!isPending || !this.isActive(state, run)) continue;
        this.#advance(after, index, this.#receive(run, at, operation, reply), visit, describe);
        if (ACKNOWLEDGED.has(this.#operations.at(operation).type)) mayLoseReply = false;
      }
      if (mayLoseReply) visit(this.#send(after), describe);
    }
  }

  #advance(state: State, index: number, run: number, visit: Visit, cause: () => string): void {
    const { id, round, phase } = this.runs.at(run);
    if (round > this.#bounds.lastRound) return;
    visit(this.#send({ ...state, runs: state.runs.with(index, run) }), () => `${cause()}; ${id} is ${phase}`);
  }

  #send(state: State): State {
    let sent = state.sent.map((bits, at) => bits & ~this.#obsoleteAt(state.sites[at] as number));
    for (const run of state.runs) {
      const { pending } = this.#view(run);
      if (this.isActive(state, run)) sent = sent.map((bits, at) => bits | (pending[at] as number));
    }
    return { ...state, sent };
  }

  /**
   * Returns a bitmask of the operations that can never change this site again. They can be dropped unless a run awaits
   * their reply.
   */
  #obsoleteAt(site: number): number {
    const { branch } = this.sites.at(site);
    const isObsolete = ({ type }: Operation, number: number): boolean => {
      if (type === "inspect") return true;
      if (type === "prepare") return branch !== "working";
      if (type === "finish") return branch !== "working" && branch !== "prepared";
      // If the check stops at the decision, records are never deleted and their rounds only increase. An operation that
      // has no effect now will then never have one.
      return this.#bounds.to === "decision" && this.#execute(site, number).every(([next]) => next === site);
    };
    const { values } = this.#operations;
    return ((this.#obsolete[values.length] ??= [])[site] ??= values.reduce(
      (bits, operation, number) => bits | (Number(isObsolete(operation, number)) << number),
      0,
    ));
  }

  #execute(site: number, number: number): (readonly [site: number, reply: number])[] {
    const operation = this.#operations.at(number);
    const votes = operation.type === "prepare" ? this.#bounds.votes : (["yes"] as const);
    return ((this.#executed[site] ??= [])[number] ??= votes.map((vote) => {
      const [next, reply] = execute(this.sites.at(site), operation, vote);
      return [this.sites.numberOf(next), this.#replies.numberOf(reply)] as const;
    }));
  }

  #receive(number: number, at: number, operation: number, reply: number): number {
    const results = (this.#received[number] ??= []);
    const key = (reply * MAX_OPERATIONS + operation) * this.#names.length + at;
    const known = results[key];
    if (known !== undefined) return known;
    const run = this.runs.at(number);
    const request = run.pending.find(
      (candidate) => candidate.to === this.#names[at] && this.#operationOf(candidate) === operation,
    );
    return (results[key] = this.runs.numberOf(receive(run, request as Request, this.#replies.at(reply))));
  }

  #view(run: number): RunView {
    return (this.#views[run] ??= this.#split(this.runs.at(run)));
  }

  #split(run: Run): RunView {
    const requests = this.#bounds.to === "decision" && hasDecided(run) ? [] : run.pending;
    const pending = this.#names.map((name) =>
      requests.filter(({ to }) => to === name).reduce((bits, request) => bits | (1 << this.#operationOf(request)), 0),
    );
    const keys = this.#names.map((name, at) =>
      String.fromCharCode(this.#keyParts.numberOf([pending[at], run.recipients.includes(name)])),
    );
    return { common: this.#keyParts.numberOf({ ...run, pending: [], recipients: [] }), pending, keys };
  }

  #operationOf({ to: _to, ...operation }: Request): number {
    const number = this.#operations.numberOf(operation);
    if (number >= MAX_OPERATIONS) throw new Error(`more than ${MAX_OPERATIONS} distinct requests: narrow the bounds`);
    return number;
  }
}
