import type { Broker } from "./broker.ts";
import type { Copies } from "./copies.ts";
import type { Layout, Route } from "./layout.ts";
import type { LossDetector } from "./losses.ts";
import type { Publisher } from "./publisher.ts";
import type { Sender } from "./sender.ts";
import type { Topology } from "./topology.ts";

/** The parts of a `QueueContext` that its scanner and mover use. */
export interface QueueParts {
  readonly name: string;
  /** Identifies the queue in error messages. */
  readonly description: string;
  readonly broker: Broker;
  readonly layout: Layout;
  readonly topology: Topology;
  readonly publisherOf: (route: Route) => Publisher;
  readonly copies: Copies;
  readonly losses: LossDetector;
  readonly sender: Sender;
}
