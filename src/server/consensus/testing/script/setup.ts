/** Parses the `cluster` line of a scenario, which sets the members and the engine options. */
import type { MemberId } from "../../../../environment.ts";
import type { EngineOptions } from "../../engine.ts";
import { type Command, Commands } from "./patterns.ts";
import { ScriptError } from "./scenario-file.ts";
import type { ScriptedClusterSetup } from "./scripted-cluster.ts";

/** The settings accumulated from the parts of a `cluster` line. */
interface SetupDraft {
  voters: number;
  learners: number;
  joiners: number;
  checkSafety: boolean;
  engine: { -readonly [Option in keyof EngineOptions]?: EngineOptions[Option] };
}

const option = (
  pattern: string,
  description: string,
  set: (draft: SetupDraft, value: number) => void,
): Command<SetupDraft> => ({
  pattern,
  description,
  run: (draft, slots) => set(draft, slots.has("duration") ? slots.duration() : slots.number()),
});

/** The comma-separated parts of a `cluster` line. IDs are assigned to voters first, then learners, then joiners. */
export const setupParts: readonly Command<SetupDraft>[] = [
  option("{count} voter(s)", "Initial voters.", (draft, n) => (draft.voters = n)),
  option("{count} learner(s)", "Initial non-voting members.", (draft, n) => (draft.learners = n)),
  option("{count} joiner(s)", "Members with empty disks, to be added later.", (draft, n) => (draft.joiners = n)),
  {
    pattern: "lease reads",
    description: "Enables lease-based reads.",
    run: ({ engine }) => (engine.leaseReads = true),
  },
  option("election timeout {duration}", "Default 1 s.", ({ engine }, ms) => (engine.electionTimeoutMs = ms)),
  option("clock drift {duration}", "Default 100 ms.", ({ engine }, ms) => (engine.clockDriftMs = ms)),
  option("disk stall {duration}", "Default 2 s.", ({ engine }, ms) => (engine.diskStallMs = ms)),
  option(
    "messages of {count} byte(s)",
    "Limit on the entry bytes per message. One entry is always allowed. Default 1024.",
    ({ engine }, bytes) => (engine.maxMessageBytes = bytes),
  ),
  option(
    "window of {count} messages",
    "Limit on in-flight appends per peer. Default 8.",
    ({ engine }, n) => (engine.maxInflightMessages = n),
  ),
  option(
    "{count} uncommitted bytes",
    "Limit on the uncommitted log. Default 65536.",
    ({ engine }, bytes) => (engine.maxUncommittedBytes = bytes),
  ),
  {
    pattern: "no safety checks",
    description: "Disables the safety checks, for data loss beyond what a cluster can tolerate.",
    run: (draft) => (draft.checkSafety = false),
  },
];

const parts = new Commands(setupParts);

/** @throws ScriptError if a part is not recognized or the cluster has no voters. */
export function parseSetup(text: string): ScriptedClusterSetup {
  const draft: SetupDraft = { voters: 0, learners: 0, joiners: 0, checkSafety: true, engine: {} };
  for (const part of text.split(", ")) parts.execute(draft, part);
  if (draft.voters === 0) throw new ScriptError("a cluster needs at least one voter, for example: cluster 3 voters");
  let next = 1n;
  const ids = (count: number): MemberId[] => Array.from({ length: count }, () => next++);
  const { engine, checkSafety } = draft;
  const [voters, learners, joiners] = [ids(draft.voters), ids(draft.learners), ids(draft.joiners)];
  return { voters, learners, joiners, engine, checkSafety };
}
