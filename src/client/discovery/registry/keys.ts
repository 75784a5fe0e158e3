/**
 * The key layout of the service registry:
 *
 *     service/<name>//instance/<id>   the instance's record, attached to its session's lease
 *     service/<name>//order/<id>      a state override set by any client: draining (for one registration, also
 *                                     in later sessions) or maintenance (until it is resumed, even across restarts)
 *
 * The double slash terminates the name, so that the prefix of "shop" does not match the keys of "shop/cart".
 */

import * as is from "../../../shared/arguments/rules.ts";
import { byteStringOfText, textOf } from "../../../shared/wire/byte-string.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";

const ALL = "service/";

export type KeyKind = "instance" | "order";

export interface ServiceKey {
  readonly service: string;
  readonly kind: KeyKind;
  readonly id: string;
}

/** The prefix of all keys of all services. */
export const ALL_SERVICES: ByteString = byteStringOfText(ALL);

/**
 * The prefix of all keys of one service.
 * @throws QuorateError `INVALID_ARGUMENT` if a name is empty, ends with a slash, or has two of them in a row
 */
export function servicePrefix(service: string): ByteString {
  is.nameOf("service")(service, "services", "service");
  return byteStringOfText(`${ALL}${service}//`);
}

/** @throws QuorateError `INVALID_ARGUMENT` if the ID is empty or the service name is invalid */
export function serviceKey({ service, kind, id }: ServiceKey): ByteString {
  is.nonEmptyText(id, "services", "id");
  return servicePrefix(service) + byteStringOfText(`${kind}/${id}`);
}

/** Returns null if the key is not a registry key. */
export function parseServiceKey(key: ByteString): ServiceKey | null {
  const text = textOf(key);
  const match = /^service\/(.+?)\/\/(instance|order)\/(.+)$/s.exec(text);
  if (match === null) return null;
  const [, service = "", kind, id = ""] = match;
  return { service, kind: kind as KeyKind, id };
}
