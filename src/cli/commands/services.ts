/** Implements the `quorate services` subcommands, except `register`, which is in `services-register.ts`. */
import type { Command } from "commander";
import {
  endpointOf,
  type Instance,
  type InstanceFilter,
  matchesFilter,
} from "../../client/discovery/registry/instance.ts";
import type { Services } from "../../client/discovery/registry/services.ts";
import { stayAlive } from "../../shared/node/hold-process.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import { addClientOptions, type Output, withQuorate } from "../client-options.ts";
import type { Json } from "../format/json.ts";
import { hexId, table } from "../format/table.ts";
import { Interrupt } from "../run-under-lock/interrupt.ts";
import type { Terminal } from "../terminal.ts";
import { setHelp } from "./help.ts";
import { collectValues } from "./services-arguments.ts";
import { addServicesRegister } from "./services-register.ts";
import { escapeText } from "./work-arguments.ts";

interface FilterOptions {
  readonly tag?: readonly string[];
  readonly zone?: string;
  readonly up?: boolean;
}

export function addServices(program: Command, terminal: Terminal): void {
  const services = program.command("services");
  setHelp(services, "Service discovery: register, list, watch and drain service instances.", [
    "quorate services register shop --address 10.0.0.7 --port 8080 -- ./shop",
    "quorate services list shop -w table",
  ]);
  addList(services, terminal);
  addWatch(services, terminal);
  addServicesRegister(services, terminal);
  addStateCommands(services, terminal);
}

function addFilter(command: Command): Command {
  return command
    .option("--tag <tag>", "only instances with this tag; repeatable", collectValues)
    .option("--zone <zone>", "only instances in this zone")
    .option("--up", "only instances that are up");
}

function addList(services: Command, terminal: Terminal): void {
  const command = services
    .command("list")
    .summary("list instances")
    .argument("[name]", "service name (default: all services)");
  setHelp(
    addFilter(command),
    "List instances: service, ID, address, state, weight, zone, tags, and the reason if the instance is not up.",
    ["quorate services list -w table", "quorate services list shop --up --tag v2"],
  );
  addClientOptions(command).action((name: string | undefined, options: FilterOptions) =>
    withQuorate(terminal, command, {}, async ({ q, print }) => {
      const filter = filterOf(options);
      if (name !== undefined) return print(instancesOutput(await q.services.instances(name, filter)));
      const services = [...(await q.services.list())].sort(([a], [b]) => (a < b ? -1 : 1));
      const found = services.flatMap(([, instances]) => instances);
      print(instancesOutput(found.filter((instance) => matchesFilter(instance, filter))));
    }),
  );
}

function filterOf({ tag: tags, zone, up }: FilterOptions): InstanceFilter {
  return {
    states: up === true ? ["up"] : "all",
    ...(tags === undefined ? {} : { tags }),
    ...(zone === undefined ? {} : { zone }),
  };
}

function addWatch(services: Command, terminal: Terminal): void {
  const command = services.command("watch").summary("watch a service's instances").argument("<name>", "service name");
  setHelp(
    addFilter(command),
    "Print a service's instances now and after every change, until Ctrl-C. In plain output, a blank line ends each list.",
    ["quorate services watch shop --up"],
  );
  addClientOptions(command).action(async (name: string, options: FilterOptions) => {
    using interrupt = new Interrupt();
    const { signal } = interrupt;
    await withQuorate(terminal, command, { signal }, async ({ q, print }) => {
      const printAll = async (): Promise<void> => {
        for await (const { instances } of q.services.watch(name, filterOf(options), { signal })) {
          const output = instancesOutput(instances);
          print({ ...output, plain: () => `${output.plain()}\n` });
        }
      };
      await stayAlive(printAll());
      // Blocked output must not prevent the requested exit.
      terminal.becomeService?.();
    });
  });
}

interface StateCommand {
  readonly subcommand: "drain" | "maintenance" | "resume";
  readonly summary: string;
  readonly description: string;
  readonly done: string;
  readonly apply: (services: Services, name: string, id: string, reason: string) => Promise<void>;
}

const STATE_COMMANDS: readonly StateCommand[] = [
  {
    subcommand: "drain",
    summary: "stop routing new requests to an instance",
    description: "Stop routing new requests to an instance, until it is restarted or resumed.",
    done: "draining",
    apply: (services, name, id, reason) => services.drain(name, id, reason),
  },
  {
    subcommand: "maintenance",
    summary: "put an instance into maintenance mode",
    description: "Stop routing requests to an instance until `quorate services resume`, even if it registers again.",
    done: "in maintenance",
    apply: (services, name, id, reason) => services.maintenance(name, id, reason),
  },
  {
    subcommand: "resume",
    summary: "undo drain or maintenance",
    description:
      "Undo `services drain` or `services maintenance`. A state that the instance set itself is not affected.",
    done: "resumed",
    apply: (services, name, id) => services.resume(name, id),
  },
];

function addStateCommands(services: Command, terminal: Terminal): void {
  for (const { subcommand, summary, description, done, apply } of STATE_COMMANDS) {
    const command = services
      .command(subcommand)
      .summary(summary)
      .argument("<name>", "service name")
      .argument("<id>", "instance ID");
    if (subcommand !== "resume") command.option("--reason <text>", "reason to show in services list", "");
    setHelp(command, description, [
      `quorate services ${subcommand} shop a1${subcommand === "maintenance" ? " --reason disk" : ""}`,
    ]);
    addClientOptions(command).action((name: string, id: string, options: { readonly reason?: string }) =>
      withQuorate(terminal, command, {}, async ({ q, print }) => {
        await apply(q.services, name, id, options.reason ?? "");
        print({
          plain: () => byteStringOfText(`${id} ${done}\n`),
          table: () => table(["SERVICE", "ID", "RESULT"], [[escapeText(name), escapeText(id), done]]),
          json: () => ({ service: name, id, result: done }),
        });
      }),
    );
  }
}

const COLUMNS = ["SERVICE", "ID", "ADDRESS", "STATE", "WEIGHT", "ZONE", "TAGS", "REASON", "LEASE"];

export function instancesOutput(instances: readonly Instance[]): Output {
  return {
    // Plain output omits the lease ID, which is of little use to a human reader.
    plain: () => instances.map((instance) => byteStringOfText(`${rowOf(instance).slice(0, -1).join("\t")}\n`)).join(""),
    table: () => table(COLUMNS, instances.map(rowOf)),
    json: () => ({ instances: instances.map(jsonOf) }),
  };
}

function rowOf({ service, id, address, port, state, weight, zone = "", tags, reason, lease }: Instance): string[] {
  const texts = [service, id, endpointOf({ address, port }), state, String(weight), zone, tags.join(","), reason];
  return [...texts.map(escapeText), hexId(lease)];
}

function jsonOf({ service, id, address, port, state, reason, weight, zone, ...rest }: Instance): Json {
  const { tags, metadata, lease, fence } = rest;
  const fixed = { service, id, address, port, state, reason, weight, tags: [...tags], metadata: { ...metadata } };
  return { ...fixed, lease, fence, ...(zone === undefined ? {} : { zone }) };
}
