import { parseArgs } from "node:util";
import { FAULTS } from "./faults.ts";

const USAGE = `Usage: npm run example bank -- [flags]
  --seconds N     stop after N seconds and check the accounts (default: run until Ctrl-C, or 60 with --faults)
  --faults        kill, freeze and redeploy each kind of process, at least once
  --only FAULT    limit --faults to one of ${FAULTS.join(", ")}
  --deploy        replace each instance in turn, and check that no transfer fails
  --engine NAME   raft (default), paxos or zab
  --postgres URL  keep the accounts in two new databases on this server`;

export interface Flags {
  readonly seconds: number | undefined;
  readonly faults: boolean;
  readonly only: string | undefined;
  readonly deploy: boolean;
  readonly engine: string;
  readonly postgres: string | undefined;
}

/** Exits with code 2 if a flag is wrong. */
export function readFlags(): Flags {
  try {
    const text = { type: "string" } as const;
    const flag = { type: "boolean" } as const;
    const options = { seconds: text, faults: flag, only: text, deploy: flag, engine: text, postgres: text, help: flag };
    const {
      seconds,
      faults = false,
      only,
      deploy = false,
      engine = "raft",
      postgres,
      help,
    } = parseArgs({ options }).values;
    if (help === true) {
      console.log(USAGE);
      process.exit();
    }
    if (seconds !== undefined && !/^\d{1,6}$/.test(seconds)) throw new Error(`--seconds ${seconds}: give 0 to 999999`);
    if (only !== undefined && !(faults && FAULTS.includes(only)))
      throw new Error(`--only ${only}: give --faults, and one of ${FAULTS.join(", ")}`);
    if (deploy && (faults || seconds !== undefined)) throw new Error("--deploy: leave out --faults and --seconds");
    if (!["raft", "paxos", "zab"].includes(engine)) throw new Error(`--engine ${engine}: give raft, paxos or zab`);
    if (postgres !== undefined && !(/^postgres(ql)?:\/\//.test(postgres) && URL.canParse(postgres)))
      throw new Error("--postgres: give a URL such as postgres://user@127.0.0.1/postgres");
    return { seconds: seconds === undefined ? undefined : Number(seconds), faults, only, deploy, engine, postgres };
  } catch (error) {
    console.error(`${(error as Error).message}\n${USAGE}`);
    return process.exit(2);
  }
}
