/**
 * Re-encrypts the values that outlast a continuation, so that an endless task does not need an old key, or `allowPlaintext`,
 * for ever. Each write leaves the task consistent, so the holder may crash between them.
 */

import { decodeJson } from "../../../../client/kv/codec.ts";
import { rangeRequest } from "../../../../client/kv/requests.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { hashOf } from "../../../encryption/secrets/format.ts";
import type { Delivery } from "../../../queue/delivery/delivery.ts";
import { headsIn, MAX_PUBLISHED_BYTES, OUTPUTS, type StreamHead } from "../../format/steps/output-format.ts";
import { isRequest } from "../../format/steps/request-format.ts";
import { decodeItem, encodeItem, type Message, PATHS } from "../../format/steps/step-format.ts";
import { LOG_PREFIX, type TaskLog } from "../../format/task/log-format.ts";
import { encodeJson, type Job, MAX_VALUE_BYTES } from "../../format/task/record.ts";
import { replaceProgress } from "../../format/task/replacements.ts";
import type { StoredText } from "../../format/task/stored-text.ts";
import { reencryptText, reencryptValue, unlessUnreadable } from "../../store/reencryption.ts";
import type { TaskCodec } from "../../store/task-codec.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import type { StepLog } from "./step-log.ts";

/** The cipher runs for this many values between two requests, so the session is renewed in time. */
const BATCH = 256;

/** Call it before `prepareContinuation`, which accounts for the new sizes. */
export async function reencryptCarried(
  typeContext: TaskTypeContext,
  delivery: Delivery<Job>,
  log: StepLog,
): Promise<void> {
  const { codec, settings, keys } = typeContext;
  const { writer, encryption } = codec.cipher;
  // A mistyped secret must not replace the only copy of a value.
  if (encryption === undefined || (writer !== undefined && settings.secrets.isInDoubt(writer))) return;
  await reencryptLoaded(codec, log);
  const form = hashOf(writer ?? encryption);
  for (const [name, head] of headsIn(log.data)) await reencryptStream(typeContext, delivery, log, { name, head, form });
  const [progress] = await delivery.claim.read(rangeRequest(keys.progress(delivery.value.id)));
  if (progress === undefined) return;
  const value = reencryptValue(codec, progress.value);
  if (value !== progress.value && value.length <= MAX_VALUE_BYTES)
    await delivery.write([replaceProgress(progress, value)]);
}

async function reencryptLoaded(codec: TaskCodec, log: StepLog): Promise<void> {
  let freeBytes = MAX_PUBLISHED_BYTES;
  for (const [path, { length }] of log.data) if (path.startsWith(OUTPUTS.allPublished)) freeBytes -= length;
  const changes: [ByteString, ByteString][] = [];
  const write = (): Promise<unknown> => Promise.all(changes.splice(0).map((change) => log.put(new Map([change]))));
  for (const [path, stored] of log.data) {
    const value = unlessUnreadable(stored, () => reencryptAt(codec, path, stored));
    const growth = path.startsWith(OUTPUTS.allPublished) ? value.length - stored.length : 0;
    // Beyond the limit, the task's next `publish` would fail.
    if (value === stored || growth > freeBytes) continue;
    freeBytes -= growth;
    if (changes.push([path, value]) === BATCH) await write();
  }
  await write();
}

function reencryptAt(codec: TaskCodec, path: ByteString, stored: ByteString): ByteString {
  if (path.startsWith(OUTPUTS.allPublished)) return reencryptValue(codec, stored);
  if (path.startsWith(LOG_PREFIX)) {
    const page = decodeJson(path, stored) as Pick<TaskLog, "lines">;
    const lines = page.lines.map((line) => ({ ...line, message: reencryptText(codec, line.message) }));
    return encodeJson({ ...page, lines });
  }
  if (path.startsWith(PATHS.allMessages)) return reencryptMessage(codec, decodeItem<Message>(path, stored));
  return path.startsWith(PATHS.messageIds) && isRequest(stored) ? reencryptItem(codec, stored) : stored;
}

function reencryptMessage(codec: TaskCodec, message: Message): ByteString {
  const rejection = message.rejection && (reencryptText(codec, message.rejection) as StoredText);
  return encodeItem({ ...message, rejection, value: reencryptValue(codec, message.value) });
}

function reencryptItem(codec: TaskCodec, stored: ByteString): ByteString {
  const valueAt = stored.indexOf("\n") + 1;
  return stored.slice(0, valueAt) + reencryptValue(codec, stored.slice(valueAt));
}

/** Reads only the entries that no earlier continuation has seen with the same keys. */
async function reencryptStream(
  { codec, keys }: TaskTypeContext,
  { claim, value: job }: Delivery<Job>,
  log: StepLog,
  { name, head, form }: { readonly name: string; readonly head: StreamHead; readonly form: string },
): Promise<void> {
  const root = keys.steps(job.id);
  const keyAfter = (offset: number): ByteString => root + OUTPUTS.entry(name, offset + 1);
  let { bytes } = head;
  let through = Math.max(head.dropped, head.converted?.form === form ? head.converted.through : 0);
  const put = (...entries: (readonly [ByteString, ByteString])[]): Promise<void> =>
    log.put(new Map([...entries, [OUTPUTS.head(name), encodeJson({ ...head, bytes, converted: { form, through } })]]));
  while (through < head.last) {
    const end = Math.min(through + BATCH, head.last);
    const writes: Promise<void>[] = [];
    for (const { key, value } of await claim.read(rangeRequest(keyAfter(through), { rangeEnd: keyAfter(end) }))) {
      const entry = reencryptItem(codec, value);
      bytes += entry.length - value.length;
      if (entry !== value) writes.push(put([key.slice(root.length), entry]));
    }
    through = end;
    await Promise.all([...writes, put()]);
  }
}
