/** Converts between the rows of the inbox and the writes that `submit` and `send` stage for a transaction. */

import type { Admit, StagedPart, StagedWrite, Staging } from "../../../client/kv/staging.ts";
import { invalidArgument } from "../../../shared/arguments/check.ts";
import { textOf } from "../../../shared/wire/byte-string.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { decodeOutbox, encodeOutbox } from "../../../transactions/store/staged-writes.ts";
import { sqlInput } from "../../../work/tasks/store/task-codec.ts";
import type { TaskType } from "../../../work/tasks/task-type.ts";
import { MAX_ROW_BYTES } from "../sql/protocol.ts";
import type { InboxRow } from "./table.ts";

/** A row with its writes. */
export interface PreparedRow {
  readonly row: InboxRow;
  readonly write: StagedWrite;
  /** Throws `QUEUE_FULL` unless the row fits after `staged` others. Null if that was checked before the insert. */
  readonly admit: Admit | null;
  /** The backlog of its key, if that has a limit which is yet to be checked. */
  readonly part?: StagedPart | undefined;
}

/**
 * Returns the column `writes` of a row.
 * @throws QuorateError `INVALID_ARGUMENT` if the row could not be moved
 */
export function encodeWrites(write: StagedWrite, call: string): ByteString {
  const encoded = encodeOutbox({ after: [], writes: [write] });
  if (encoded.length > MAX_ROW_BYTES) {
    throw invalidArgument(
      `${call}: it would store ${encoded.length} bytes, limit is ${MAX_ROW_BYTES}; store the payload separately and pass a reference`,
    );
  }
  return encoded;
}

/**
 * Returns the writes of a row. For a row from the SQL function, they are those of a `submit` to the type from `typeOf`.
 * @throws Error if the row is invalid
 */
export async function prepare(
  row: InboxRow,
  typeOf: (name: string) => TaskType<unknown, unknown>,
): Promise<PreparedRow> {
  const prepared: PreparedRow[] = [];
  if (row.hasWrites) {
    prepared.push(...decodeWrites(row.content).map((write) => ({ row, write, admit: null })));
  } else {
    const staging: Staging = {
      isCommitted: true,
      run: (call) => call(),
      add: async (write, _destination, _options, admit, part) => {
        prepared.push({ row, write, admit, part });
        return null;
      },
    };
    const delayMs = Math.max(0, (row.options?.delayMs ?? 0) - row.ageMs);
    const tasks = typeOf(row.name).joinTransaction(() => staging);
    const input = sqlInput(row.name, textOf(row.content));
    await tasks.submit(input, { ...row.options, id: row.itemId ?? "", delayMs });
  }
  const [only] = prepared;
  if (only === undefined || prepared.length > 1) throw invalidArgument("the column writes is malformed");
  return only;
}

function decodeWrites(value: ByteString): readonly StagedWrite[] {
  try {
    return decodeOutbox({ key: "", value }).writes;
  } catch {
    // Its error describes an outbox.
    return [];
  }
}
