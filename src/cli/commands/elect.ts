/** Implements `quorate elect`, which joins, observes or lists a leader election. */
import type { Command } from "commander";
import type { ElectedLeader } from "../../client/coordination/interfaces.ts";
import { stayAlive } from "../../shared/node/hold-process.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import { rejectOnBackends } from "../backends/settings.ts";
import { withFeature } from "../backends/with-feature.ts";
import { addClientOptions, type Output, withQuorate } from "../client-options.ts";
import { usageError } from "../failure.ts";
import { holdersOutput } from "../format/holders.ts";
import { hexId, printable, table } from "../format/table.ts";
import { wholeNumber } from "../parse-arguments.ts";
import { holdAndRun } from "../run-under-lock/hold-and-run.ts";
import { addHoldOptions, graceOf, type HoldOptions, KILL_MARGIN_FRACTION } from "../run-under-lock/hold-options.ts";
import type { Terminal } from "../terminal.ts";

interface ElectOptions extends HoldOptions {
  readonly value?: string;
  readonly number?: number;
  readonly highest?: boolean;
  readonly observe?: boolean;
  readonly list?: boolean;
}

export function addElect(program: Command, terminal: Terminal): void {
  const command = program
    .command("elect")
    .argument("<name>", "election name")
    .argument("[command...]", "command to run, after --")
    .option("--value <text>", "value that observers see while this candidate leads (default: --label)")
    .option("--number <number>", "join a ranked election with this rank; the highest rank wins", wholeNumber(MIN_RANK))
    .option("--highest", "with --observe: observe a ranked election")
    .option("--observe", "print the current leader and every change until Ctrl-C")
    .option("--list", "list the leader and the waiting candidates, in order (Quorate and etcd only)");
  addHoldOptions(command, {
    feature: "election",
    description:
      "Join a leader election, run a command once elected, and resign when it exits. " +
      "Candidates are elected in arrival order, except on Consul and Kubernetes, where any candidate may be next. " +
      "With --number, the highest rank wins, and the command gets SIGTERM when a higher-ranked candidate joins.",
    examples: [
      "quorate elect scheduler -- ./scheduler --primary",
      "quorate elect scheduler --number 7 --grace 3s -- ./scheduler --primary",
      "quorate elect --observe scheduler",
    ],
    timeoutHelp: "maximum time to wait for leadership",
  });
  addClientOptions(command).action(async (name: string, argv: readonly string[], options: ElectOptions) => {
    validateOptions(argv, options);
    rejectOnBackends(command, terminal, ["list", "number", "highest"]);
    if (options.observe === true) return await stayAlive(observe(terminal, command, name, options));
    if (options.list === true) return await list(terminal, command, name);
    const { number, value = options.label } = options;
    if (number === undefined) {
      const connect = withFeature("election");
      return await holdAndRun(terminal, command, argv, options, {
        name,
        connect,
        acquire: (q, call) => q.election(name).campaign(value, call),
      });
    }
    // A higher-ranked candidate takes over after `handOverMs`, so that time must cover the command's grace period and
    // the time for SIGKILL to take effect.
    const handOverMs = graceOf(options) + KILL_MARGIN_FRACTION * options.ttl;
    await holdAndRun(terminal, command, argv, options, {
      name,
      connect: withQuorate,
      acquire: (q, call) => q.rankedElection(name, { handOverMs }).campaign({ number, value }, call),
      releaseRequested: (leadership) => leadership.challenged,
    });
  });
}

const MIN_RANK = Number.MIN_SAFE_INTEGER;

function validateOptions(
  argv: readonly string[],
  { observe: observes, list: lists, highest, number }: ElectOptions,
): void {
  const mode = observes === true ? "--observe" : lists === true ? "--list" : null;
  if (observes === true && lists === true) {
    throw usageError("--observe and --list are mutually exclusive: use only one");
  }
  if (mode !== null && argv.length > 0) throw usageError(`${mode} cannot be used with a command: remove one of them`);
  if (mode !== null && number !== undefined)
    throw usageError(`${mode} cannot be used with --number: remove one of them`);
  if (highest === true && observes !== true)
    throw usageError("--highest requires --observe: to join a ranked election, use --number");
}

/** The elected leader. `lease` is set only on a Quorate or etcd cluster. */
type Leader = ElectedLeader & { readonly lease?: bigint };

function observe(terminal: Terminal, command: Command, name: string, { highest }: ElectOptions): Promise<void> {
  const printAll = async (leaders: AsyncIterable<Leader | null>, print: (output: Output) => void): Promise<void> => {
    for await (const leader of leaders) print(leaderOutput(name, leader && { lease: 0n, ...leader }));
  };
  return highest === true
    ? withQuorate(terminal, command, {}, ({ q, print }) => printAll(q.rankedElection(name).observe(), print))
    : withFeature("election")(terminal, command, {}, ({ q, print }) => printAll(q.election(name).observe(), print));
}

function leaderOutput(name: string, leader: Required<Leader> | null): Output {
  const row =
    leader === null
      ? ["nobody", "", ""]
      : [String(leader.fence), hexId(leader.lease), printable(byteStringOfText(leader.value))];
  return {
    plain: () =>
      leader === null
        ? "nobody leads\n"
        : `${leader.fence}, ${hexId(leader.lease)}, ${byteStringOfText(leader.value)}\n`,
    table: () => table(["FENCE", "LEASE", "VALUE"], [row]),
    json: () => ({
      name,
      leader: leader === null ? null : { fence: leader.fence, lease: leader.lease, value: leader.value },
    }),
  };
}

async function list(terminal: Terminal, command: Command, name: string): Promise<void> {
  await withQuorate(terminal, command, {}, async ({ q, print }) => {
    const candidates = await q.election(name).status();
    print(
      holdersOutput(
        name,
        candidates.map((contender, index) => ({ ...contender, holds: index === 0 })),
      ),
    );
  });
}
