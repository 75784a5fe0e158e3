/** What a rule reports. */
export interface Finding {
  /** Says what happened in a few fixed words, by which findings are counted and shrunk. */
  readonly kind: string;
  readonly detail: string;
  /**
   * A known fault is a wrong result of the released defaults, which tests pin. A tolerated outcome is a documented
   * refusal or stop, which is counted because it should be rare.
   */
  readonly verdict: "broken" | "known fault" | "tolerated";
  /** The positions that it affects. A violation has them only if a mix-up of two calls could explain it. */
  readonly positions: readonly string[];
}

export type Findings = Generator<Finding, void>;

/** The kinds of known faults. `docs/reference/older-defaults.md` lists each in these words, with its safe form. */
export const KNOWN_FAULTS = {
  lostEffect: "An effect through a limiter is lost",
  strayEffect: "An effect through a limiter commits without its step",
  changedCatch: "A catch without steps changes its branch",
  swappedBranches: "A catch takes the step of its other branch",
  swappedItems: "A retry swaps the steps of two items",
  lateMessage: "The loser of a race takes a late message",
} as const;

export function broken(kind: string, detail: string, ...positions: string[]): Finding {
  return { kind, detail, verdict: "broken", positions };
}

export function knownFault(name: keyof typeof KNOWN_FAULTS, detail: string, ...positions: string[]): Finding {
  return { kind: KNOWN_FAULTS[name], detail, verdict: "known fault", positions };
}

export function tolerated(kind: string, detail: string, ...positions: string[]): Finding {
  return { kind, detail, verdict: "tolerated", positions };
}
