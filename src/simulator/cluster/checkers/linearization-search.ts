/**
 * Searches for an order of concurrent operations that is consistent with real time and in which every response is
 * correct.
 *
 * This is the algorithm of Wing and Gong (1993) with Lowe's memoization (2017). An operation can come next if it was
 * invoked before any remaining operation returned. The search applies one such operation, continues from the resulting
 * state, and backtracks if there is none. It never visits the same set of operations with the same state twice. An
 * operation without a response is optional: it may take effect at any point after its invocation, or never.
 *
 * A model can supply three kinds of information that keep the search close to linear without affecting its result:
 *
 * - Ranks. If a response determines the position of its operation, no other position is tried.
 * - Parts of the state. Operations with no part in common commute, so an optional operation is only tried directly
 *   before an operation that shares a part with it.
 * - Conflicts. Each failure is attributed to parts of the state, and an optional operation is only tried if it changes
 *   one of them (conflict-directed backjumping, Prosser 1993).
 */

/** A set of parts of the state, as a bit mask. */
export type Parts = bigint;

export interface Operation<Call> {
  readonly call: Call;
  /** The position of the invocation in a single sequence of events, which `returned` also refers to. */
  readonly invoked: number;
  /** Null if the operation has no response, which makes it optional. */
  readonly returned: number | null;
}

export interface Step<State, Call> {
  /** The states that the operation can produce. Empty if it cannot come next. */
  readonly states: readonly State[];
  /** Fallback states that differ from one of `states` only in the resource that the operation uses. */
  readonly spares?: readonly State[];
  /** The parts that would have to be different for the operation to produce a state, or an additional one. */
  readonly conflict: Parts;
  /** The reason why `states` is empty. */
  readonly reason: string;
  /** An earlier or later call that provides the evidence for `reason`. */
  readonly witness?: Call;
}

export interface Model<State, Call> {
  readonly initial: State;
  /**
   * The part that is added to a conflict when another operation has taken a needed resource, such as a revision. 0n if
   * the model has no resources.
   */
  readonly resources: Parts;
  step(state: State, call: Call): Step<State, Call>;
  /** Returns a memoization key that is equal for states that no remaining operation can distinguish. */
  key(state: State): string;
  /** Orders calls that have a response. Lower ranks come first, and equal ranks may come in any order. */
  rank(call: Call): number;
  /** Returns the parts that the call may read or change. It commutes with calls that touch only other parts. */
  touches(call: Call): Parts;
  /**
   * Returns the parts that the call may change. A call that has a response and changes nothing is applied as early as
   * possible.
   */
  changes(call: Call): Parts;
  /** Returns the parts that determine the effect of an optional call on other parts. */
  depends(call: Call): Parts;
}

/** A failed attempt at the furthest point that the search reached. */
export interface Attempt<Call> {
  /** The optional calls that were inserted directly before `call`. */
  readonly inserted: readonly Call[];
  readonly call: Call;
  readonly reason: string;
  readonly conflict: Parts;
  readonly witness: Call | null;
}

export type Verdict<Call> =
  | { readonly type: "linearizable"; readonly order: readonly Call[] }
  /**
   * `undecided` means that the search hit its step limit. `order` is the furthest valid prefix found, and `attempts`
   * are the failed extensions of it.
   */
  | {
      readonly type: "impossible" | "undecided";
      readonly order: readonly Call[];
      readonly attempts: readonly Attempt<Call>[];
    };

const MAX_ATTEMPTS = 50;

export function findLinearization<State, Call>(
  model: Model<State, Call>,
  operations: readonly Operation<Call>[],
  maxSteps: number,
): Verdict<Call> {
  return new Search(model, operations, maxSteps).run();
}

interface Node<Call> {
  /** The index in invocation order, within the required or the optional operations. */
  index: number;
  /** The index in rank order. */
  rankIndex: number;
  readonly call: Call;
  readonly invoked: number;
  readonly returned: number | null;
  readonly rank: number;
  readonly touches: Parts;
  readonly changes: Parts;
  readonly depends: Parts;
  isTaken: boolean;
}

/** A frame of the search stack, with the state after one order of operations and the alternatives left to try. */
interface Frame<State, Call> {
  readonly state: State;
  /** The operation that produced this frame, or null for the initial frame. */
  readonly node: Node<Call> | null;
  readonly candidates: readonly Node<Call>[];
  /** The earliest return of any remaining required operation. Optional operations invoked later cannot come next. */
  readonly frontier: number;
  nextCandidate: number;
  /** The optional operations already tried in this frame, or null if there are none. */
  tried: Set<Node<Call>> | null;
  /**
   * The parts touched by the candidates and by the optional operations tried so far. Only an operation that shares one
   * of them is relevant here.
   */
  reach: Parts;
  /** The unexplored states produced by `trial`, the operation being tried. */
  pending: readonly State[];
  trial: Node<Call> | null;
  /** States to try if the conflict shows that a needed resource was taken. */
  readonly spares: { readonly node: Node<Call>; readonly state: State }[];
  conflict: Parts;
}

class Search<State, Call> {
  readonly #model: Model<State, Call>;
  readonly #maxSteps: number;
  readonly #required: readonly Node<Call>[];
  readonly #byRank: readonly Node<Call>[];
  readonly #optional: readonly Node<Call>[];
  readonly #stack: Frame<State, Call>[] = [];
  /**
   * The index of the first required operation that is not taken, in invocation order. `#firstRanked` is the
   * corresponding index in rank order.
   */
  #firstInvoked = 0;
  #firstRanked = 0;
  #takenRequired = 0;
  #steps = 0;
  /** The conflicts of failed frames, keyed by the number of required operations taken and then by `#signature`. */
  readonly #failed = new Map<number, Map<string, Parts>>();
  #furthest = -1;
  #furthestOrder: readonly Call[] = [];
  #attempts: Attempt<Call>[] = [];

  constructor(model: Model<State, Call>, operations: readonly Operation<Call>[], maxSteps: number) {
    this.#model = model;
    this.#maxSteps = maxSteps;
    const nodes = [...operations]
      .sort((a, b) => a.invoked - b.invoked)
      .map(
        ({ call, invoked, returned }): Node<Call> => ({
          index: 0,
          rankIndex: 0,
          call,
          invoked,
          returned,
          rank: returned === null ? 0 : model.rank(call),
          touches: model.touches(call),
          changes: model.changes(call),
          depends: model.depends(call),
          isTaken: false,
        }),
      );
    this.#required = nodes.filter(({ returned }) => returned !== null);
    this.#byRank = [...this.#required].sort((a, b) => a.rank - b.rank);
    this.#optional = nodes.filter(({ returned }) => returned === null);
    this.#required.forEach((node, at) => (node.index = at));
    this.#optional.forEach((node, at) => (node.index = at));
    this.#byRank.forEach((node, at) => (node.rankIndex = at));
  }

  run(): Verdict<Call> {
    this.#push(this.#model.initial, null);
    for (;;) {
      const frame = this.#stack.at(-1);
      if (frame === undefined) return this.#failureVerdict("impossible");
      if (this.#takenRequired === this.#required.length) return { type: "linearizable", order: this.#order() };
      if (this.#steps >= this.#maxSteps) return this.#failureVerdict("undecided");
      const { trial } = frame;
      const [state, ...others] = frame.pending;
      if (trial !== null && state !== undefined) {
        frame.pending = others;
        this.#descend(frame, trial, state);
      } else {
        const next = this.#nextTrial(frame);
        const spare = next === null && (frame.conflict & this.#model.resources) !== 0n ? frame.spares.pop() : undefined;
        if (next !== null) this.#try(frame, next);
        else if (spare !== undefined) this.#descend(frame, spare.node, spare.state);
        else this.#fail(frame);
      }
    }
  }

  #failureVerdict(type: "impossible" | "undecided"): Verdict<Call> {
    return { type, order: this.#furthestOrder, attempts: this.#attempts };
  }

  #order(): Call[] {
    const calls: Call[] = [];
    for (const { node } of this.#stack) if (node !== null) calls.push(node.call);
    return calls;
  }

  #push(state: State, node: Node<Call> | null): void {
    const { candidates, frontier } = this.#frontier();
    let reach = 0n;
    for (const { touches } of candidates) reach |= touches;
    const frame: Frame<State, Call> = {
      state,
      node,
      candidates,
      frontier,
      nextCandidate: 0,
      tried: null,
      reach,
      pending: [],
      trial: null,
      spares: [],
      conflict: 0n,
    };
    this.#stack.push(frame);
    const first = this.#byRank[this.#firstRanked];
    if (candidates.length > 0 || first === undefined) return;
    const witness = this.#required.find(({ isTaken, returned }) => !isTaken && returned === frontier)?.call ?? null;
    const reason = "a call that must follow it, according to the responses, had returned before it was invoked";
    this.#recordAttempt({ inserted: this.#inserted(), call: first.call, reason, conflict: 0n, witness });
  }

  /**
   * Returns the remaining operations of the lowest rank that were invoked before any remaining operation returned, and
   * the earliest such return.
   */
  #frontier(): { candidates: Node<Call>[]; frontier: number } {
    const rank = this.#byRank[this.#firstRanked]?.rank;
    const candidates: Node<Call>[] = [];
    let frontier = Number.POSITIVE_INFINITY;
    for (let at = this.#firstInvoked; at < this.#required.length; at++) {
      const node = this.#required[at] as Node<Call>;
      if (node.invoked > frontier) break;
      if (node.isTaken) continue;
      if (node.returned !== null && node.returned < frontier) frontier = node.returned;
      // Nodes are visited in invocation order, so `frontier` already reflects every return that precedes this
      // invocation.
      if (node.rank === rank) candidates.push(node);
    }
    return { candidates, frontier };
  }

  #nextTrial(frame: Frame<State, Call>): Node<Call> | null {
    const candidate = frame.candidates[frame.nextCandidate];
    if (candidate !== undefined) {
      frame.nextCandidate += 1;
      return candidate;
    }
    for (const node of this.#optional) {
      if (node.invoked > frame.frontier) break;
      if (node.isTaken || (node.changes & frame.conflict) === 0n || (node.touches & frame.reach) === 0n) continue;
      frame.tried ??= new Set();
      if (frame.tried.has(node)) continue;
      frame.tried.add(node);
      frame.reach |= node.touches;
      return node;
    }
    return null;
  }

  #try(frame: Frame<State, Call>, node: Node<Call>): void {
    this.#steps += 1;
    const { states, spares, conflict, reason, witness = null } = this.#model.step(frame.state, node.call);
    frame.trial = node;
    frame.pending = states;
    frame.conflict |= conflict;
    for (const state of spares ?? []) frame.spares.push({ node, state });
    if (states.length === 0) {
      this.#recordAttempt({ inserted: this.#inserted(), call: node.call, reason, conflict, witness });
    } else if (node.returned !== null && node.changes === 0n) {
      // The operation is valid here and changes nothing. If any valid order exists, one starts with it, so skip the
      // other candidates.
      frame.nextCandidate = frame.candidates.length;
    }
  }

  #descend(frame: Frame<State, Call>, node: Node<Call>, state: State): void {
    this.#take(node);
    const known = this.#failed.get(this.#takenRequired)?.get(this.#signature(state));
    if (known === undefined) {
      this.#push(state, node);
    } else {
      this.#untake(node);
      this.#blame(frame, node, known);
    }
  }

  #fail(frame: Frame<State, Call>): void {
    let failed = this.#failed.get(this.#takenRequired);
    if (failed === undefined) {
      failed = new Map();
      this.#failed.set(this.#takenRequired, failed);
    }
    failed.set(this.#signature(frame.state), frame.conflict);
    this.#stack.pop();
    const parent = this.#stack.at(-1);
    if (parent === undefined || frame.node === null) return;
    this.#untake(frame.node);
    this.#blame(parent, frame.node, frame.conflict);
  }

  /** Propagates the conflict of a failed trial to the frame that started it. */
  #blame(frame: Frame<State, Call>, node: Node<Call>, conflict: Parts): void {
    frame.conflict |= conflict;
    if (node.returned !== null) return;
    if ((node.changes & conflict) !== 0n) frame.conflict |= node.depends;
    // The operation did not contribute to the failure, so its other resulting states would fail too.
    else frame.pending = [];
  }

  #take(node: Node<Call>): void {
    node.isTaken = true;
    if (node.returned === null) return;
    this.#takenRequired += 1;
    while (this.#required[this.#firstInvoked]?.isTaken === true) this.#firstInvoked += 1;
    while (this.#byRank[this.#firstRanked]?.isTaken === true) this.#firstRanked += 1;
  }

  #untake(node: Node<Call>): void {
    node.isTaken = false;
    if (node.returned === null) return;
    this.#takenRequired -= 1;
    this.#firstInvoked = Math.min(this.#firstInvoked, node.index);
    this.#firstRanked = Math.min(this.#firstRanked, node.rankIndex);
  }

  /**
   * Returns a memoization key for the state and the set of taken operations. Two keys are comparable only if the same
   * number of required operations was taken.
   */
  #signature(state: State): string {
    const ahead: number[] = [];
    let missing = this.#takenRequired - this.#firstInvoked;
    for (let at = this.#firstInvoked; missing > 0; at++) {
      if (this.#required[at]?.isTaken !== true) continue;
      ahead.push(at);
      missing -= 1;
    }
    const optional = this.#optional.filter(({ isTaken }) => isTaken).map(({ index }) => index);
    return `${ahead.join()}|${optional.join()}|${this.#model.key(state)}`;
  }

  /** Returns the optional operations taken since the last required one. */
  #inserted(): Call[] {
    const last = this.#stack.findLastIndex(({ node }) => node !== null && node.returned !== null);
    return this.#stack.slice(last + 1).flatMap(({ node }) => (node === null ? [] : [node.call]));
  }

  #recordAttempt(attempt: Attempt<Call>): void {
    if (this.#takenRequired < this.#furthest) return;
    if (this.#takenRequired > this.#furthest) {
      this.#furthest = this.#takenRequired;
      this.#furthestOrder = this.#order();
      this.#attempts = [];
    }
    if (this.#attempts.length < MAX_ATTEMPTS) this.#attempts.push(attempt);
  }
}
