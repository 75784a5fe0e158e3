/**
 * What a store may assume about the keys of tasks and queues, `task/<type>//<path>` and `queue/<name>//<path>`, in order to
 * notify fewer clients. It is constant, because a writer applies it for listeners in other processes, of any release.
 * `../tasks/format/task/keys.ts` and `./layout.ts` build the keys.
 */
export const KEY_PATTERNS: {
  /** The prefix of the keys whose writes are routed. Those of other keys are broadcast. */
  readonly routed: string;
  /** The first letters of the paths for which a writer sends hints: wake-up keys and control keys. */
  readonly hintedKinds: readonly string[];
  /** Matches what a hint may have of a path. Any role can listen, so it stops before any of the application's IDs. */
  readonly hintedPath: RegExp;
  /** Matches wake-ups and the keys of per-key limits. Other keys alone are not worth a hint, which every listener receives. */
  readonly watchedByFew: RegExp;
  /** Matches the start of a key that a handle watches, up to the task's ID: its record, steps or progress. */
  readonly ofOneTask: RegExp;
  /** A POSIX pattern for the keys of finished tasks (`../tasks/format/endings.ts`), which share a lease but are independent. */
  readonly finishedTask: string;
} = {
  routed: "task/",
  hintedKinds: ["w", "g"],
  hintedPath: /^(w\/[0-9a-f]{2}$|g\/(ticket\/|[a-z]\/?))/,
  watchedByFew: /\/\/(w|g\/(d|[fln]\/|ticket))/,
  ofOneTask: /^task\/.+?\/\/(t|steps|p)\/(?=.)/s,
  finishedTask: "task/.*//(t|n|r|y|archive)/",
};
