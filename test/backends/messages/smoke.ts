/** The groups of the queue and topic conformance suites that need no restart and wait for no outage. */
import { describe } from "node:test";
import { MessageSuite } from "./context.ts";
import { delivery } from "./delivery.ts";
import { failures } from "./failures.ts";
import type { Kind, MessageFixture } from "./fixture.ts";
import { lifecycle } from "./lifecycle.ts";
import { queues } from "./queues.ts";
import { retries } from "./retries.ts";
import { topics } from "./topics.ts";

export function messageSmokeTests(kind: Kind, fixture: MessageFixture): void {
  describe(`a ${kind} on ${fixture.name}`, () => {
    const suite = new MessageSuite(kind, fixture);
    for (const group of [delivery, retries, kind === "queue" ? queues : topics, lifecycle]) {
      describe(group.name, { concurrency: true }, () => group(suite));
    }
    describe("failures", () => failures(suite));
  });
}
