/**
 * Formats `-w plain` output, which etcdctl calls "simple". Keys and values are written as raw bytes, one per line, so
 * that they can be piped.
 */
import type {
  ByteString,
  DeleteRangeResult,
  KeyValue,
  PutResult,
  RangeResult,
  TxnResult,
  WatchEvent,
} from "../../shared/wire/kv.ts";

export interface PlainOptions {
  /** Write keys and values as `\x66\x6f`. */
  readonly hex: boolean;
  readonly valuesOnly: boolean;
  readonly keysOnly: boolean;
  readonly countOnly: boolean;
}

export const plainDefaults: PlainOptions = { hex: false, valuesOnly: false, keysOnly: false, countOnly: false };

/**
 * Plain output is a byte string, because keys and values can contain arbitrary bytes. It is either empty or ends in a
 * line break.
 */
export type Plain = ByteString;

export function hexEscaped(bytes: ByteString): string {
  return Array.from(bytes, (char) => `\\x${char.charCodeAt(0).toString(16).padStart(2, "0")}`).join("");
}

function keyValuePlain(kv: KeyValue, options: PlainOptions): Plain {
  const show = options.hex ? hexEscaped : (bytes: ByteString) => bytes;
  if (options.valuesOnly) return `${show(kv.value)}\n`;
  if (options.keysOnly) return `${show(kv.key)}\n`;
  return `${show(kv.key)}\n${show(kv.value)}\n`;
}

export function rangePlain(result: RangeResult, options: PlainOptions): Plain {
  if (options.countOnly) return `${result.count}\n`;
  return result.kvs.map((kv) => keyValuePlain(kv, options)).join("");
}

export function putPlain(result: PutResult, options: PlainOptions): Plain {
  return `OK\n${result.prevKv === null ? "" : keyValuePlain(result.prevKv, options)}`;
}

export function deletePlain(result: DeleteRangeResult, options: PlainOptions): Plain {
  return `${result.deleted}\n${result.prevKvs.map((kv) => keyValuePlain(kv, options)).join("")}`;
}

/** @param opOptions the output options of each executed operation, in order */
export function txnPlain(result: TxnResult, opOptions: readonly PlainOptions[]): Plain {
  const parts = result.responses.map((op, index) => {
    const options = opOptions[index] ?? plainDefaults;
    switch (op.type) {
      case "range":
        return `\n${rangePlain(op.result, options)}`;
      case "put":
        return `\n${putPlain(op.result, options)}`;
      case "deleteRange":
        return `\n${deletePlain(op.result, options)}`;
      case "txn":
        return `\n${txnPlain(op.result, [])}`;
    }
  });
  return `${result.succeeded ? "SUCCESS" : "FAILURE"}\n${parts.join("")}`;
}

export function eventPlain(event: WatchEvent, options: PlainOptions): Plain {
  const previous = event.prevKv === null ? "" : keyValuePlain(event.prevKv, options);
  return `${event.type.toUpperCase()}\n${previous}${keyValuePlain(event.kv, options)}`;
}
