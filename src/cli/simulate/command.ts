/** The `simulate` subcommand: runs seeded simulations of whole clusters in virtual time, with fault injection. */
import { availableParallelism } from "node:os";
import { type Command, InvalidArgumentError } from "commander";
import { engineNames } from "../../server/consensus/engine-names.ts";
import { type FaultKind, faultKinds } from "../../simulator/cluster/faults/fault.ts";
import { clientFaultKinds } from "../../simulator/cluster/plan/recipe-plan.ts";
import { setHelp } from "../commands/help.ts";
import { parseEngineName } from "../engine-name.ts";
import { callError, usageError } from "../failure.ts";
import { wholeNumber } from "../parse-arguments.ts";
import type { Terminal } from "../terminal.ts";
import type { Run } from "./run.ts";

interface Settings {
  readonly engine?: string;
  readonly phase2Quorum?: number;
  readonly seed?: number;
  readonly seeds?: number;
  readonly members?: number;
  readonly minutes?: number;
  readonly faults?: readonly FaultKind[];
  readonly keep?: readonly number[];
  readonly jobs: number;
  readonly trace?: string;
  readonly shrink: boolean;
  readonly recipes?: boolean;
  readonly work?: boolean;
  readonly transactions?: boolean;
  readonly threePhase?: boolean;
  readonly steps?: boolean;
  readonly fairness?: boolean;
  readonly outages?: boolean;
  readonly unique?: boolean;
  readonly groups?: boolean;
  readonly routing?: boolean;
  readonly entities?: boolean;
}

const MAX_SEEDS = 10_000_000;

function minutes(text: string): number {
  const value = Number(text);
  if (!(value > 0) || value > 600) throw new InvalidArgumentError("It must be a number above 0, up to 600.");
  return value;
}

function faultList(text: string): FaultKind[] {
  if (text === "none") return [];
  return text.split(",").map((kind) => {
    if (!Object.hasOwn(faultKinds, kind)) {
      throw new InvalidArgumentError(`Unknown fault "${kind}"; see quorate simulate --list-faults.`);
    }
    return kind as FaultKind;
  });
}

function indexList(text: string): number[] {
  return text === "none" ? [] : text.split(",").map(wholeNumber(0, 1_000_000));
}

export function addSimulate(program: Command, terminal: Terminal): void {
  const command = program
    .command("simulate")
    .option("--engine <name>", `consensus protocol: ${engineNames.join(", ")} (default: raft)`, parseEngineName)
    .option(
      "--phase2-quorum <number>",
      "paxos only: number of members that must persist a write (default: chosen by the seed)",
      wholeNumber(1, 9),
    )
    .option(
      "--seed <number>",
      "seed to run, or the first seed with --seeds (default: random)",
      wholeNumber(0, 2 ** 32 - 1),
    )
    .option(
      "--seeds <number>",
      "number of consecutive seeds (default: 100, or 1 with --seed)",
      wholeNumber(1, MAX_SEEDS),
    )
    .option("--members <number>", "initial cluster size (default: chosen by the seed)", wholeNumber(1, 9))
    .option("--recipes", "run the coordination workload: locks, elections, counters and similar")
    .option("--routing", "run the workload of calls to the owners of partitions")
    .option("--entities", "run the workload of entities: calls, alarms, messages and transfers")
    .option("--work", "run the queue, task and schedule workload")
    .option("--fairness", "run the workload of tasks whose keys share workers fairly")
    .option("--groups", "run the workload of tasks with groups")
    .option("--unique", "run the workload of tasks with unique keys")
    .option("--outages", "run the workload of tasks whose workers become unavailable")
    .option("--steps", "run the durable step workload: sleeps, messages, child tasks and retries")
    .option("--transactions", "run the distributed transaction and saga workload")
    .option("--three-phase", "run the three-phase commit workload, with partitions between participants")
    .option("--minutes <number>", "virtual minutes of fault injection per run (default: chosen by the seed)", minutes)
    .option("--faults <list>", "comma-separated fault types to inject, or none", faultList)
    .option(
      "--keep <list>",
      "inject only the seed's faults with these indexes, to replay a minimized failure",
      indexList,
    )
    .option("--jobs <number>", "number of worker threads", wholeNumber(1, 1_024), availableParallelism())
    .option("--trace <file>", "write the event trace of the first failed run, or else the first run, to this file")
    .option("--no-shrink", "do not minimize the set of faults after a failure")
    .option("--list-faults", "list the fault types");
  setHelp(
    command,
    "Run deterministic simulations of a cluster with fault injection, and check its guarantees. " +
      "The same seed and options reproduce a run. " +
      "The default workload uses key-value clients. Exits with code 1 if a check fails.",
    [
      "quorate simulate --seeds 1000",
      "quorate simulate --seed 42 --trace 42.log",
      "quorate simulate --recipes --seeds 200 --engine zab",
      "quorate simulate --work --seeds 200",
      "quorate simulate --steps --seeds 200",
      "quorate simulate --transactions --seeds 200",
      "quorate simulate --three-phase --seeds 1000",
      "quorate simulate --seeds 100 --members 5 --faults partition,crash,pause",
    ],
  );
  command.action(async (settings: Settings & { listFaults?: boolean }) => {
    if (settings.listFaults === true) {
      const width = Math.max(...Object.keys(faultKinds).map(({ length }) => length));
      const list = (kinds: object): void => {
        for (const [kind, description] of Object.entries(kinds))
          terminal.out(`${kind.padEnd(width)}  ${description}\n`);
      };
      list(faultKinds);
      terminal.out(
        "\nApplication faults (with --entities, --groups, --unique, --outages, --fairness, --recipes, --routing, --work, --steps, --transactions or --three-phase; not valid in --faults):\n",
      );
      list(clientFaultKinds);
      return;
    }
    if (settings.keep !== undefined && (settings.seed === undefined || (settings.seeds ?? 1) > 1)) {
      throw usageError("--keep applies to a single seed: use --seed without --seeds");
    }
    const workloadFlags = [
      settings.recipes,
      settings.work,
      settings.steps,
      settings.transactions,
      settings.threePhase,
      settings.fairness,
      settings.outages,
      settings.unique,
      settings.groups,
      settings.routing,
      settings.entities,
    ];
    if (workloadFlags.filter((flag) => flag === true).length > 1) {
      throw usageError(
        "--entities, --groups, --unique, --outages, --fairness, --recipes, --routing, --work, --steps, --transactions and --three-phase are mutually exclusive: use only one",
      );
    }
    const { engines } = await import("../../server/consensus/engines.ts");
    if (settings.phase2Quorum !== undefined && engines.get(settings.engine ?? "")?.flexibleQuorums !== true) {
      const engine = settings.engine ?? "the default engine";
      throw usageError(
        `--phase2-quorum ${settings.phase2Quorum} is not supported by ${engine}, which always uses a majority: remove it, or use --engine paxos`,
      );
    }
    const { simulate } = await import("./simulate.ts");
    const passed = await simulate(toRun(settings), terminal);
    if (!passed) throw callError("the simulation found a violated guarantee");
  });
}

function toRun(settings: Settings): Run {
  const {
    engine,
    phase2Quorum,
    members,
    faults,
    keep,
    minutes: durationMinutes,
    recipes,
    work,
    steps,
    transactions,
    threePhase,
    fairness,
    outages,
    unique,
    groups,
    routing,
    entities,
  } = settings;
  const count = settings.seeds ?? (settings.seed === undefined ? 100 : 1);
  return {
    first: settings.seed ?? Math.floor(Math.random() * 2 ** 31),
    count,
    sharedOptions: {
      ...(engine === undefined ? {} : { engine }),
      ...(phase2Quorum === undefined ? {} : { phase2Quorum }),
      ...(members === undefined ? {} : { members }),
      ...(durationMinutes === undefined ? {} : { durationMs: durationMinutes * 60_000 }),
      ...(faults === undefined ? {} : { faults }),
      ...(keep === undefined ? {} : { keep }),
      ...(recipes === undefined ? {} : { recipes }),
      ...(work === undefined ? {} : { work }),
      ...(fairness === undefined ? {} : { fairness }),
      ...(outages === undefined ? {} : { outages }),
      ...(unique === undefined ? {} : { unique }),
      ...(groups === undefined ? {} : { groups }),
      ...(routing === undefined ? {} : { routing }),
      ...(entities === undefined ? {} : { entities }),
      ...(steps === undefined ? {} : { steps }),
      ...(transactions === undefined ? {} : { transactions }),
      ...(threePhase === undefined ? {} : { threePhase }),
    },
    jobs: Math.min(settings.jobs, count),
    traceFile: settings.trace ?? null,
    shrink: settings.shrink,
  };
}
