/** The `dev` subcommand: runs a local cluster for development. */
import { relative, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import type { Command } from "commander";
import type { DashboardServer } from "../../dashboard/server/server.ts";
import { engineNames } from "../../server/consensus/engine-names.ts";
import { setHelp } from "../commands/help.ts";
import { parseEngineName } from "../engine-name.ts";
import { oneLine, usageError } from "../failure.ts";
import { wholeNumber } from "../parse-arguments.ts";
import { type Terminal, warn } from "../terminal.ts";
import { DASHBOARD_PORT, listen } from "../ui/listen.ts";
import {
  checkPorts,
  clientUrl,
  type DevSettings,
  MAX_MEMBERS,
  type MemberPlan,
  planMembers,
  prepareDataDir,
} from "./layout.ts";

interface DevOptions extends DevSettings {
  readonly dashboard: boolean;
  readonly dashboardPort: number;
}

export function addDev(program: Command, terminal: Terminal): void {
  const command = program
    .command("dev")
    .option("--members <number>", `number of members, from 1 to ${MAX_MEMBERS}`, wholeNumber(1, MAX_MEMBERS), 3)
    .option(
      "--base-port <port>",
      "client port of the first member; each further member adds 100, and its peer port is its client port + 1",
      wholeNumber(1, 65_534),
      2379,
    )
    .option("--data-dir <path>", "directory for the members' data and logs", ".quorate")
    .option("--engine <name>", `consensus protocol: ${engineNames.join(", ")}`, parseEngineName, "raft")
    .option(
      "--phase2-quorum <number>",
      "paxos only: number of members that must persist a write; a smaller write quorum needs a larger election quorum (default: a majority)",
      wholeNumber(1, MAX_MEMBERS),
    )
    .option(
      "--dashboard-port <port>",
      "port of the web dashboard; a free one is used if it is busy",
      wholeNumber(0, 65_535),
      DASHBOARD_PORT,
    )
    .option("--no-dashboard", "do not serve the web dashboard");
  setHelp(
    command,
    "Run a local development cluster until Ctrl-C. Members that exit are restarted, and data is kept between runs.",
    ["quorate dev", "quorate dev --members 5 --base-port 12379 --data-dir /tmp/five"],
  );
  command.action(async (settings: DevOptions) => {
    await validatePhase2Quorum(settings);
    if (settings.dataDir.trim() === "") throw usageError("--data-dir is empty: specify a directory, or omit the flag");
    await runDev(settings, terminal);
  });
}

async function validatePhase2Quorum({ engine, members, phase2Quorum }: DevSettings): Promise<void> {
  if (phase2Quorum === undefined) return;
  const { engines } = await import("../../server/consensus/engines.ts");
  const flagText = `--phase2-quorum ${phase2Quorum}`;
  if (engines.get(engine)?.flexibleQuorums !== true) {
    throw usageError(
      `${flagText} is not supported by --engine ${engine}, which always uses a majority: remove it, or use --engine paxos`,
    );
  }
  if (phase2Quorum > members) throw usageError(`${flagText} exceeds --members ${members}: lower it, or add members`);
}

async function runDev(settings: DevOptions, terminal: Terminal): Promise<void> {
  const plans = planMembers(settings);
  // Check the ports first, so that a second `quorate dev` fails before it touches the data of a running one.
  await checkPorts(plans);
  prepareDataDir(settings);
  const { launchMember } = await import("./process.ts");
  const { Supervisor } = await import("./supervisor.ts");
  const { ShutdownSignals } = await import("../shutdown-signals.ts");
  const { banner } = await import("./banner.ts");

  const script = fileURLToPath(new URL("../../../bin/quorate", import.meta.url));
  const { engine, phase2Quorum } = settings;
  const launch = { plans, engine, phase2Quorum, script, env: terminal.env };
  const colours = { ready: "green", news: "cyan", trouble: "yellow" } as const;
  const supervisor = new Supervisor({
    plans,
    launch: (plan, events) => launchMember(plan, launch, events),
    print: (kind, line) => terminal.out(`${line}\n`, colours[kind]),
    now: () => performance.now(),
    after: (delayMs, run) => {
      const timer = setTimeout(run, delayMs);
      return () => clearTimeout(timer);
    },
  });
  terminal.becomeService?.();
  const signals = new ShutdownSignals(["SIGINT", "SIGTERM", "SIGHUP"]);
  const stopRequested = new Promise<null>((resolve) => signals.onFirst(() => resolve(null)));
  terminal.out(banner(plans, settings, displayCommand(script)));
  supervisor.start();
  const dashboard = settings.dashboard ? await startDashboard(plans, settings.dashboardPort, terminal) : undefined;
  const configError = await Promise.race([stopRequested, supervisor.configError]);
  if (configError === null) terminal.out("Stopping …\n");
  await Promise.all([dashboard?.close(), supervisor.stop()]);
  if (configError !== null) throw usageError(configError);
  terminal.out("Stopped.\n");
}

/** Starts the dashboard. A failure only causes a warning, because the cluster is useful without the dashboard. */
async function startDashboard(
  plans: readonly MemberPlan[],
  port: number,
  terminal: Terminal,
): Promise<DashboardServer | undefined> {
  const isMemberPort = plans.some(({ clientPort, peerPort }) => port === clientPort || port === peerPort);
  try {
    const server = await listen("127.0.0.1", isMemberPort ? [0] : [port, 0], { endpoints: plans.map(clientUrl) });
    terminal.out(`Dashboard: ${server.url}\n`);
    return server;
  } catch (error) {
    warn(terminal, `continuing without the dashboard: ${oneLine(error)}`);
    return undefined;
  }
}

/**
 * Returns the command to show in examples: the path to `bin/quorate` in a checkout, or `npx quorate` for an installed
 * package.
 */
function displayCommand(script: string): string {
  if (script.includes("node_modules")) return "npx quorate";
  const path = relative(process.cwd(), script);
  return path.startsWith("..") ? resolve(script) : path;
}
