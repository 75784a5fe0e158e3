/** What retention took of a partition before a group had done it: counted until a member has told it. */
import type { ByteString } from "../../../shared/wire/kv.ts";
import { BEGINNING } from "./offset.ts";

export interface RetentionLoss {
  readonly count: number;
  /** The last place that is gone. */
  readonly upTo: ByteString;
}

export function encodeLoss({ count, upTo }: RetentionLoss): ByteString {
  return `${count} ${upTo}`;
}

export function decodeLoss(value: ByteString): RetentionLoss {
  const [count = "", upTo = BEGINNING] = value.split(" ");
  return { count: Number(count) || 0, upTo };
}
