import assert from "node:assert/strict";
import { test } from "node:test";
import type { QuorateError } from "../../../errors.ts";
import { nodeRandom } from "../../../shared/node/random.ts";
import { bumpRevision } from "../../../shared/wire/backup-methods.ts";
import type { ClusterDescription } from "../bootstrap.ts";
import type { Call } from "../grpc-listener.ts";
import { createMethods } from "../methods.ts";
import { FakeReplica } from "../testing/fake-replica.ts";
import { SteppedClock } from "../testing/harness.ts";

const member = { id: 9n, name: "b", peerUrls: ["http://b:2380"], clientUrls: [], isLearner: false };
const older: ClusterDescription = { clusterId: 1n, engine: "raft", members: [member], removed: [] };
const current = { ...older, responder: { id: 9n, commandFormat: 2, bootstrapId: 1n, appliedIndex: 1 } };

for (const [title, description, revision, code] of [
  ["is logged when all members support it", current, 1_000n, undefined],
  ["is not logged while a member runs an older version", older, 1_000n, "UNIMPLEMENTED"],
  ["is not logged while a member's version is unknown", null, 1_000n, "UNAVAILABLE"],
  ["to 2^53 is refused", current, 2n ** 53n, "INVALID_ARGUMENT"],
] as const) {
  test(`a revision bump ${title}`, async () => {
    const clock = new SteppedClock();
    const replica = new FakeReplica(clock);
    const { methods } = createMethods(
      replica,
      { clock, random: nodeRandom() },
      { surveyPeers: async () => [{ member, description }] },
    );
    const method = methods.find(({ path }) => path === bumpRevision.path);
    assert.ok(method?.kind === "unary");
    const call: Pick<Call, "path" | "metadata"> = { path: method.path, metadata: () => null };
    const error = await new Promise<QuorateError | null>((resolve) =>
      method.handle(bumpRevision.encode({ revision }), call as Call, resolve),
    );
    assert.deepEqual([error?.code, replica.proposed.length], [code, code === undefined ? 1 : 0]);
  });
}
