import { describeNamed } from "../../kv/names.ts";
import type { Broker } from "./broker.ts";
import { DeadLetterScanner } from "./dead-letter-scanner.ts";
import { Layout } from "./layout.ts";
import { Publisher } from "./publisher.ts";
import { Sender } from "./sender.ts";
import { Topology } from "./topology.ts";

/** The state that a client's handles on one queue share. */
export interface QueueContext {
  readonly name: string;
  /** Identifies the queue in error messages. */
  readonly description: string;
  readonly broker: Broker;
  readonly layout: Layout;
  readonly topology: Topology;
  readonly publisher: Publisher;
  readonly sender: Sender;
  readonly scanner: DeadLetterScanner;
}

export function queueContext(broker: Broker, name: string): QueueContext {
  const description = describeNamed("queue", name);
  const layout = new Layout(name);
  const topology = new Topology(broker, layout);
  const publisher = new Publisher(broker, topology, description);
  const sender = new Sender(broker, topology, publisher, description);
  const scanner = new DeadLetterScanner(broker, layout, topology, `the dead letters of ${description}`);
  return { name, description, broker, layout, topology, publisher, sender, scanner };
}
