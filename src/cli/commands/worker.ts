/** `worker`: runs the task handlers that a file exports, until SIGTERM or Ctrl-C. */
import { type Command, Option } from "commander";
import { addClientOptions } from "../client-options.ts";
import { ExitWith, usageError } from "../failure.ts";
import { durationOption, wholeNumber } from "../parse-arguments.ts";
import { Interrupt } from "../run-under-lock/interrupt.ts";
import type { Terminal } from "../terminal.ts";
import { type WorkerFlags, WorkerService } from "../worker/service.ts";
import { setHelp } from "./help.ts";

export function addWorker(program: Command, terminal: Terminal): void {
  const command = program
    .command("worker")
    .argument("<file>", "JavaScript or TypeScript module whose default export maps task types to handlers")
    .option(
      "--concurrency <number>",
      "maximum concurrent tasks per type (default: the module's setting, or 1)",
      wholeNumber(1),
    )
    .option(
      "--total-concurrency <number>",
      "maximum concurrent tasks of all types together (default: no limit)",
      wholeNumber(1),
    )
    .addOption(durationOption("--drain-timeout <duration>", "time for running tasks to finish on shutdown", "30s"))
    .addOption(
      durationOption(
        "--ttl <duration>",
        "lease TTL: how long until other workers take over its tasks if this process dies",
        "10s",
        1_000,
      ),
    )
    .addOption(
      new Option("--log-format <format>", "format of log lines (default: the module's logger, or console)").choices([
        "json",
        "console",
      ]),
    )
    .option("--schedules", "also run the scheduler, which submits scheduled tasks")
    .option(
      "--metrics-port <port>",
      "serve /metrics, /livez and /readyz on this port; 0 picks a free one (default: no port)",
      wholeNumber(0, 65_535),
    )
    .option("--metrics-host <address>", "address for --metrics-port; use 0.0.0.0 in a container (default: 127.0.0.1)")
    .option("--step-durations", "with --metrics-port: add a histogram of the steps, labelled with their names")
    .option(
      "--api-port <port>",
      "serve the HTTP task API that the module's quorateWorker.api configures; 0 picks a free port (default: no port)",
      wholeNumber(0, 65_535),
    )
    .option("--api-host <address>", "address for --api-port; use 0.0.0.0 in a container (default: 127.0.0.1)");
  setHelp(
    command,
    "Run tasks and workflows with the handlers in a file. Failed attempts are logged to standard error. " +
      "On SIGTERM or Ctrl-C, the worker stops taking tasks and waits for the running ones. " +
      "Tasks that exceed --drain-timeout are returned to the queue, " +
      'but a last attempt can fail unless its task type has onShutdown: "requeue".',
    ["quorate worker handlers.ts --concurrency 8", "quorate worker handlers.js --schedules"],
  );
  addClientOptions(command).action(async (file: string, flags: WorkerFlags) => {
    for (const name of ["metrics", "api"] as const) {
      const [port, host] = [flags[`${name}Port`], flags[`${name}Host`]];
      if (port === undefined && host !== undefined) throw usageError(`--${name}-host needs --${name}-port`);
      // With an empty host, Node would listen on all interfaces.
      if (host === "") throw usageError(`--${name}-host is empty: give an address, such as 127.0.0.1 or 0.0.0.0`);
    }
    if (flags.stepDurations === true && flags.metricsPort === undefined)
      throw usageError("--step-durations needs --metrics-port");
    using interrupt = new Interrupt();
    throw new ExitWith(await new WorkerService(terminal, file, flags, interrupt.signal).run(command));
  });
}
