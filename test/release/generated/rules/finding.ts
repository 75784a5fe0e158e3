/** What a rule reports. */
export interface Finding {
  /** Says what happened in a few fixed words, by which findings are counted and shrunk. */
  readonly kind: string;
  readonly detail: string;
  /** A documented outcome that breaks no rule, but is counted because it should be rare. */
  readonly isTolerated: boolean;
}

export type Findings = Generator<Finding, void>;

export function broken(kind: string, detail: string): Finding {
  return { kind, detail, isTolerated: false };
}

export function tolerated(kind: string, detail: string): Finding {
  return { kind, detail, isTolerated: true };
}
