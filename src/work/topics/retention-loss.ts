/**
 * The messages of a partition that retention deleted before a group processed them. The count accumulates until a
 * consumer reports it.
 */
import type { ByteString } from "../../shared/wire/kv.ts";
import { BEGINNING } from "./offset.ts";

export interface RetentionLoss {
  readonly count: number;
  /** The offset of the last deleted message. */
  readonly upTo: ByteString;
}

export function encodeLoss({ count, upTo }: RetentionLoss): ByteString {
  return `${count} ${upTo}`;
}

export function decodeLoss(value: ByteString): RetentionLoss {
  const [count = "", upTo = BEGINNING] = value.split(" ");
  return { count: Number(count) || 0, upTo };
}
