/** `RunningMember.replica.historyUse` of version 0.2, where it kept revisions from expiring. No revision expires unasked any more. */
export interface HistoryUse {
  readonly isBusy: boolean;
  oldestNeeded(): number;
  use(revision: number): void;
  add(user: unknown): void;
  delete(user: unknown): void;
  tick(now: number): boolean;
}

const ignore = (): void => undefined;

/** Every revision counts as needed. */
export const ALL_HISTORY_IN_USE: HistoryUse = {
  isBusy: false,
  oldestNeeded: () => 0,
  use: ignore,
  add: ignore,
  delete: ignore,
  tick: () => false,
};
