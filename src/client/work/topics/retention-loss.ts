/** What retention took of a partition before a group had done it: counted until a member has told it. */
import type { ByteString } from "../../../shared/wire/kv.ts";
import { BEGINNING } from "./offset.ts";

export interface Lost {
  readonly count: number;
  /** The last place that is gone. */
  readonly upTo: ByteString;
}

export function encodeLost({ count, upTo }: Lost): ByteString {
  return `${count} ${upTo}`;
}

export function decodeLost(value: ByteString): Lost {
  const [count = "", upTo = BEGINNING] = value.split(" ");
  return { count: Number(count) || 0, upTo };
}
