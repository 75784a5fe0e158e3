import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { GroupLog } from "./group-log.ts";

/** Reference model: a plain array with one epoch per entry. */
class ReferenceLog {
  before = { index: 0, epoch: 0 as number | null };
  epochs: number[] = [];

  get last(): number {
    return this.before.index + this.epochs.length;
  }

  epochAt(index: number): number | null {
    return index === this.before.index ? this.before.epoch : (this.epochs[index - this.before.index - 1] ?? null);
  }
}

type Step =
  | { readonly do: "append"; readonly count: number; readonly newEpoch: boolean }
  | { readonly do: "truncate"; readonly back: number }
  | { readonly do: "reset"; readonly ahead: number }
  | { readonly do: "forget"; readonly part: number };

const anyStep: fc.Arbitrary<Step> = fc.oneof(
  fc.record({ do: fc.constant("append" as const), count: fc.nat(4), newEpoch: fc.boolean() }),
  fc.record({ do: fc.constant("truncate" as const), back: fc.nat(6) }),
  fc.record({ do: fc.constant("reset" as const), ahead: fc.nat(3) }),
  fc.record({ do: fc.constant("forget" as const), part: fc.double({ min: 0, max: 1, noNaN: true }) }),
);

test("GroupLog matches a plain array of epochs under random operations", async () => {
  await fc.assert(
    fc.property(fc.array(anyStep, { maxLength: 30 }), (steps) => {
      const model = new ReferenceLog();
      const log = new GroupLog({ index: 0, epoch: 0 });
      let epoch = 1;
      for (const step of steps) {
        switch (step.do) {
          case "append":
            if (step.newEpoch) epoch++;
            for (let added = 0; added < step.count; added++) {
              model.epochs.push(epoch);
              log.append({ index: model.last, epoch });
            }
            break;
          case "truncate": {
            const from = Math.max(1, model.last + 1 - step.back);
            epoch++;
            if (from <= model.before.index) model.before = { index: from - 1, epoch: from === 1 ? 0 : null };
            model.epochs.length = Math.max(0, from - 1 - model.before.index);
            log.truncate(from);
            break;
          }
          case "reset":
            model.before = { index: model.last + step.ahead, epoch };
            model.epochs = [];
            log.reset({ index: model.before.index, epoch });
            break;
          case "forget": {
            const upTo = model.before.index + Math.floor(step.part * model.epochs.length);
            model.before = { index: upTo, epoch: model.epochAt(upTo) };
            model.epochs = model.epochs.slice(model.epochs.length - (log.lastIndex - upTo));
            log.forget(upTo);
          }
        }
        assert.deepEqual([log.firstIndex, log.lastIndex], [model.before.index + 1, model.last]);
        for (let index = 0; index <= model.last + 2; index++) {
          assert.equal(log.epochAt(index), model.epochAt(index), `epoch of ${index}`);
        }
        const last = model.epochAt(model.last);
        assert.deepEqual(log.last, { index: model.last, epoch: last ?? 0 });
        assert.equal(log.contains({ index: model.last, epoch: last ?? -1 }), last !== null);
      }
    }),
    { numRuns: 300 },
  );
});

test("appending with a gap or forgetting past the end throws InvariantViolation", () => {
  const log = new GroupLog({ index: 5, epoch: 2 });
  assert.throws(() => log.append({ index: 7, epoch: 2 }), {
    name: "InvariantViolation",
    message: /7 does not follow entry 5/,
  });
  assert.throws(() => log.forget(9), { name: "InvariantViolation" });
});
