/**
 * `services register`: keeps a service instance registered while a child command runs.
 *
 *     command starts ─▶ registered ─▶ SIGTERM ─▶ draining ─(--linger)─▶ SIGTERM to the command ─▶ exited ─▶ released
 */
import { addAbortListener } from "node:events";
import { type Command, InvalidArgumentError } from "commander";
import { commandCheck } from "../../client/discovery/checks/command-check.ts";
import { grpcCheck } from "../../client/discovery/checks/grpc-check.ts";
import { httpCheck } from "../../client/discovery/checks/http-check.ts";
import { tcpCheck } from "../../client/discovery/checks/tcp-check.ts";
import type { HealthCheck } from "../../client/discovery/registry/health.ts";
import type { Registration } from "../../client/discovery/registry/registration.ts";
import { isError } from "../../errors.ts";
import { stayAlive } from "../../shared/node/hold-process.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import { addClientOptions, type LibraryContext, withQuorate } from "../client-options.ts";
import { ExitCode, ExitWith, exitCodeOfSignal, oneLine, usageError } from "../failure.ts";
import { table } from "../format/table.ts";
import { durationOption, wholeNumber } from "../parse-arguments.ts";
import { Interrupt } from "../run-under-lock/interrupt.ts";
import { ProcessGroup } from "../run-under-lock/process-group.ts";
import type { Terminal } from "../terminal.ts";
import { setHelp } from "./help.ts";
import { collectPairs, collectValues, parseAddress } from "./services-arguments.ts";

interface RegisterOptions {
  readonly address: string;
  readonly port: number;
  readonly id?: string;
  readonly weight?: number;
  readonly zone?: string;
  readonly tag?: readonly string[];
  readonly meta?: Readonly<Record<string, string>>;
  readonly checkHttp?: readonly string[];
  readonly checkTcp?: readonly string[];
  readonly checkGrpc?: readonly string[];
  readonly checkCommand?: readonly string[];
  readonly checkEvery: number;
  readonly linger: number;
  readonly ttl: number;
}

/**
 * The time between SIGTERM and SIGKILL for processes that remain in the command's process group. Also the timeout for
 * draining.
 */
const GRACE_MS = 5_000;

export function addServicesRegister(services: Command, terminal: Terminal): void {
  const command = services
    .command("register")
    .summary("register an instance while a command runs")
    .argument("<name>", "service name")
    .argument("[command...]", "command to run, after --")
    .requiredOption("--address <address>", "IP address or host name of the instance (required)")
    .requiredOption("--port <port>", "port of the instance (required)", wholeNumber(1))
    .option("--id <id>", "instance ID, unique within the service (default: random)")
    .option("--weight <number>", "relative load-balancing weight (default: 1)", parsePositiveNumber)
    .option("--zone <zone>", "zone of the instance, such as a rack or data center")
    .option("--tag <tag>", "instance tag; repeatable", collectValues)
    .option("--meta <name=value>", "metadata entry; repeatable", collectPairs)
    .option("--check-http <url>", "health check: the URL must return 2xx; repeatable", collectValues)
    .option("--check-tcp <host:port>", "health check: a TCP connection must succeed; repeatable", collectAddresses)
    .option(
      "--check-grpc <host:port>",
      "health check: the gRPC server must report SERVING; repeatable",
      collectAddresses,
    )
    .option("--check-command <line>", "health check: the shell command must exit with 0; repeatable", collectValues)
    .addOption(durationOption("--check-every <duration>", "interval between health checks", "2s"))
    .addOption(durationOption("--linger <duration>", "time to drain before forwarding a signal to the command", "2s"))
    .addOption(
      durationOption(
        "--ttl <duration>",
        "lease TTL: how long the instance stays registered if this process dies",
        "10s",
        1_000,
      ),
    );
  setHelp(
    command,
    "Run a command and register it as a service instance until it exits. " +
      "Without a command, the instance stays registered until Ctrl-C. On SIGTERM, SIGINT or SIGHUP, " +
      "the instance drains for --linger before the signal is forwarded. " +
      "After a crash, it waits for the previous instance with the same ID, address and port to expire.\n\n" +
      "Exits with the command's exit code, or 69 if registration fails, for example because another instance has the ID.",
    [
      "quorate services register shop --address 10.0.0.7 --port 8080 --check-tcp 127.0.0.1:8080 -- ./shop --listen :8080",
      "quorate services register db --id db1 --address db1.internal --port 5432 --check-command 'pg_isready -q'",
    ],
  );
  addClientOptions(command).action(async (name: string, argv: readonly string[], options: RegisterOptions) => {
    if (argv.length > 0 && process.platform === "win32") {
      throw usageError("running a command is not supported on Windows, which has no POSIX process groups");
    }
    terminal.becomeService?.();
    using interrupt = new Interrupt();
    const code = await withQuorate(terminal, command, { ttlMs: options.ttl, signal: interrupt.signal }, (context) =>
      run(context, name, argv, options, interrupt),
    ).catch((error: unknown) => {
      if (error instanceof ExitWith) throw error;
      if (interrupt.first !== null) throw new ExitWith(exitCodeOfSignal(interrupt.first));
      throw error;
    });
    throw new ExitWith(code);
  });
}

/**
 * Starts the child command, if any, and keeps the instance registered until the command exits. Without a command, keeps
 * it registered until a signal arrives. Returns the exit code.
 */
async function run(
  context: LibraryContext,
  name: string,
  argv: readonly string[],
  options: RegisterOptions,
  interrupt: Interrupt,
): Promise<number> {
  const { terminal, q } = context;
  const [file, ...args] = argv;
  const group = file === undefined ? null : new ProcessGroup([file, ...args], terminal.env);
  await group?.started;
  const ended = group?.ended ?? new Promise<number>(() => undefined);
  try {
    const registering = new AbortController();
    // Cancel the registration if the command exits first.
    void ended.then(() => registering.abort());
    const signal = AbortSignal.any([registering.signal, interrupt.signal]);
    const registration = await q.services.register(descriptionOf(name, options), { signal }).catch((error: unknown) => {
      if (registering.signal.aborted || interrupt.first !== null) return null;
      throw error;
    });
    if (registration === null) {
      if (interrupt.first !== null) group?.signal(interrupt.first);
      return group === null ? ExitCode.ok : await ended;
    }
    await using activeRegistration = registration;
    registration.signal.addEventListener("abort", () => {
      const { reason } = registration.signal;
      if (reason?.code !== "RELEASED")
        terminal.err(`quorate: the instance is no longer registered: ${oneLine(reason)}\n`);
    });
    if (group === null) printRegistration(context, activeRegistration);
    return await stayAlive(waitForExit(activeRegistration, group, options.linger, interrupt));
  } catch (error) {
    throw new ExitWith(
      isError(error) && "code" in error && error.code === "INVALID_ARGUMENT" ? ExitCode.usage : ExitCode.unavailable,
      `Error: ${oneLine(error)}`,
    );
  } finally {
    if (group !== null) await killRemainingProcesses(group);
  }
}

/**
 * Waits for the command to exit, and returns its exit code. On a signal, drains the instance for `lingerMs` and then
 * forwards the signal. Without a command, returns 0 after draining, or 69 if the registration ends first.
 */
async function waitForExit(
  registration: Registration,
  group: ProcessGroup | null,
  lingerMs: number,
  interrupt: Interrupt,
): Promise<number> {
  const { promise: interrupted, resolve } = Promise.withResolvers<void>();
  if (interrupt.signal.aborted) resolve();
  interrupt.signal.addEventListener("abort", () => resolve(), { once: true });
  const lost = Promise.withResolvers<number>();
  using _listener = addAbortListener(registration.signal, () => lost.resolve(ExitCode.unavailable));
  const ended = group?.ended ?? lost.promise;
  const code = await Promise.race([ended, interrupted]);
  if (typeof code === "number") return code;
  // Limit the drain's duration and ignore its errors, so that the command is stopped even if the cluster is
  // unreachable.
  await registration.drain("stopping", { timeoutMs: GRACE_MS }).catch(() => undefined);
  const { promise: lingered, resolve: endLinger } = Promise.withResolvers<void>();
  const timer = setTimeout(endLinger, lingerMs);
  await Promise.race([lingered, ended]);
  clearTimeout(timer);
  group?.signal(interrupt.first ?? "SIGTERM");
  return group === null ? ExitCode.ok : await ended;
}

async function killRemainingProcesses(group: ProcessGroup): Promise<void> {
  if (group.hasExited) return;
  group.signal("SIGTERM");
  if (!(await group.waitForExit(GRACE_MS))) group.signal("SIGKILL");
}

function printRegistration({ print }: LibraryContext, { service, id }: Registration): void {
  print({
    plain: () => byteStringOfText(`${id}\n`),
    table: () => table(["SERVICE", "ID"], [[service, id]]),
    json: () => ({ service, id }),
  });
}

function descriptionOf(service: string, options: RegisterOptions) {
  const { address, port, id, weight, zone, tag: tags, meta: metadata } = options;
  return {
    service,
    address,
    port,
    checks: checksOf(options),
    ...(id === undefined ? {} : { id }),
    ...(weight === undefined ? {} : { weight }),
    ...(zone === undefined ? {} : { zone }),
    ...(tags === undefined ? {} : { tags }),
    ...(metadata === undefined ? {} : { metadata }),
  };
}

function checksOf({
  checkHttp = [],
  checkTcp = [],
  checkGrpc = [],
  checkCommand = [],
  checkEvery: everyMs,
}: RegisterOptions): HealthCheck[] {
  return [
    ...checkHttp.map((url) => httpCheck(url, { everyMs })),
    ...checkTcp.map((target) => tcpCheck(parseAddress(target), { everyMs })),
    ...checkGrpc.map((target) => grpcCheck(target, { everyMs })),
    ...checkCommand.map((line) => commandCheck(["sh", "-c", line], { everyMs })),
  ];
}

function collectAddresses(text: string, previous: readonly string[] = []): readonly string[] {
  // Called only to validate the address.
  parseAddress(text);
  return [...previous, text];
}

function parsePositiveNumber(text: string): number {
  const value = Number(text);
  if (text.trim() === "" || !(value > 0))
    throw new InvalidArgumentError(
      "It must be a number above 0. To send an instance no calls, use quorate services drain.",
    );
  return value;
}
