import { describeNamed } from "../../client/kv/names.ts";
import type { Broker } from "./broker.ts";
import { Copies } from "./copies.ts";
import { DeadLetterScanner } from "./dead-letter-scanner.ts";
import { Layout, type Route } from "./layout.ts";
import { LossDetector } from "./losses.ts";
import { Mover } from "./mover.ts";
import type { QueueParts } from "./parts.ts";
import { Publisher } from "./publisher.ts";
import { Sender } from "./sender.ts";
import { Topology } from "./topology.ts";

/** The state that a client's handles on one queue share. */
export interface QueueContext extends QueueParts {
  readonly scanner: DeadLetterScanner;
  readonly mover: Mover;
}

export function queueContext(broker: Broker, name: string, create: boolean): QueueContext {
  const description = describeNamed("queue", name);
  const layout = new Layout(name);
  const topology = new Topology(broker, layout, create);
  const losses = new LossDetector(broker, layout, topology);
  const publisher = new Publisher(broker, description, topology);
  // Delayed messages have their own channel: the broker closes it if their exchange is missing or forbidden.
  const delaying = new Publisher(broker, description, topology, (route) => losses.watchDelay(route.levels));
  const publisherOf = (route: Route): Publisher => (route.levels === 0 ? publisher : delaying);
  const sender = new Sender(broker, description, publisherOf, () => topology.consumerCount());
  const copies = new Copies(layout, broker.username);
  const parts = { name, description, broker, layout, topology, publisherOf, copies, losses, sender };
  const scanner = new DeadLetterScanner(parts, `the dead letters of ${description}`);
  return { ...parts, scanner, mover: new Mover(parts) };
}
