/** `quorate backup` from PostgreSQL. */
import { INVALID_ROWS, InboxKeys } from "../../backends/postgres/admin/inbox-keys.ts";
import { Snapshot } from "../../backends/postgres/admin/snapshot.ts";
import type { PostgresQuorate } from "../../backends/postgres/index.ts";
import { formatCount } from "../backup/format.ts";
import type { Source } from "../backup/save.ts";
import { usageError } from "../failure.ts";
import { connectAdmin, connectPostgres } from "./connect.ts";
import type { PostgresTarget } from "./target.ts";

export async function withPostgresSource(
  target: PostgresTarget,
  warn: (message: string) => void,
  run: (source: Source) => Promise<void>,
): Promise<void> {
  using admin = await connectAdmin(target);
  // Creating the schema would replace the previous backup with an empty one.
  if ((await admin.version()) === 0)
    throw usageError(`${target.text} has no Quorate schema ${admin.schema.id}: check the database and --schema`);
  const snapshot = await Snapshot.take(admin);
  let q: PostgresQuorate | undefined;
  const inbox = new InboxKeys(admin, async () => (q ??= await connectPostgres(target)).tasks);
  try {
    await run({
      revision: snapshot.revision,
      state: { bootstrapId: null, authEnabled: false, users: [], roles: [] },
      async *keys() {
        yield* snapshot.keys();
        yield* inbox.keys(snapshot.revision);
      },
      async ttlsOf(leases) {
        const ttls = await snapshot.ttlsOf(leases);
        return leases.map((id, at) => ttls[at] ?? inbox.ttlOf(id) ?? null);
      },
    });
  } finally {
    await q?.close();
  }
  if (inbox.invalidRows > 0) {
    warn(
      `saved ${formatCount(inbox.invalidRows, "invalid row")} of ${admin.schema.id}.inbox as keys under ${INVALID_ROWS}, which no worker reads: correct or delete such rows`,
    );
  }
}
