/**
 * Builds a certification path from a certificate to a trust anchor (RFC 5280 §6). OpenSSL does this in every handshake.
 * This module handles two cases that OpenSSL does not: rechecking open connections, and `anyExtendedKeyUsage`.
 */
import type { X509Certificate } from "node:crypto";
import { children, elements, INTEGER } from "./der.ts";

export const SERVER_AUTH = "1.3.6.1.5.5.7.3.1";
export const CLIENT_AUTH = "1.3.6.1.5.5.7.3.2";
const ANY_USAGE = "2.5.29.37.0";

/** Limits the number of signature checks that the remote side can cause. */
const MAX_INTERMEDIATES = 16;

// Object identifiers are in hexadecimal DER.
const KEY_USAGE = "551d0f";
const ALTERNATIVE_NAMES = "551d11";
const BASIC_CONSTRAINTS = "551d13";
const NAME_CONSTRAINTS = "551d1e";
/**
 * Extensions that may be marked critical. The last three are the subject alternative name, the certificate policies and
 * the extended key usage.
 */
const MAY_BE_CRITICAL: ReadonlySet<string> = new Set([KEY_USAGE, BASIC_CONSTRAINTS, "551d11", "551d20", "551d25"]);
/** RSA with MD5 or SHA-1, and ECDSA with SHA-1. */
const WEAK_SIGNATURES: ReadonlySet<string> = new Set(["2a864886f70d010104", "2a864886f70d010105", "2a8648ce3d0401"]);
/** The minimum RSA key size that Go accepts. */
const MIN_RSA_BITS = 1_024;
const EXTENSIONS_TAG = 0xa3;
const DNS_NAME_TAG = 0x82;

/**
 * Returns the shortest path of currently valid certificates, leaf first, or null.
 * @param presented the leaf, followed by the other certificates that the remote side sent
 * @param accepts a further condition for each certificate, at its position in the path
 */
export function findPath(
  presented: readonly X509Certificate[],
  anchors: readonly X509Certificate[],
  accepts: (certificate: X509Certificate, depth: number, isAnchor: boolean) => boolean = () => true,
): X509Certificate[] | null {
  const [leaf, ...others] = presented;
  if (leaf === undefined || !isCurrent(leaf)) return null;
  const isPinned = anchors.some(({ raw }) => raw.equals(leaf.raw));
  if (!accepts(leaf, 0, isPinned)) return null;
  if (isPinned) return [leaf];
  const unused = new Set(others.slice(0, MAX_INTERMEDIATES));
  const queue = [{ last: leaf, path: [leaf] }];
  for (const { last, path } of queue) {
    const issued = (issuer: X509Certificate, isAnchor: boolean): boolean =>
      last.checkIssued(issuer) &&
      isCurrent(issuer) &&
      (issuer.ca || (isAnchor && isLegacyRoot(issuer))) &&
      accepts(issuer, path.length, isAnchor) &&
      last.verify(issuer.publicKey);
    const anchor = anchors.find((one) => issued(one, true));
    if (anchor !== undefined) return [...path, anchor];
    for (const issuer of unused) {
      if (!issued(issuer, false)) continue;
      unused.delete(issuer);
      queue.push({ last: issuer, path: [...path, issuer] });
    }
  }
  return null;
}

/**
 * Returns true if a certification path exists in which every certificate allows `usage`, by name or through
 * `anyExtendedKeyUsage`. A certificate cannot be part of the path if it has a weak RSA key, a weak signature (except an
 * anchor), an unknown critical extension or an exceeded path length limit. Name constraints are not evaluated, so a
 * certificate that has them is also excluded.
 */
export function hasPathFor(
  usage: string,
  presented: readonly X509Certificate[],
  anchors: readonly X509Certificate[],
): boolean {
  const accepts = (certificate: X509Certificate, depth: number, isAnchor: boolean): boolean => {
    const { algorithm, extensions } = fieldsOf(certificate);
    // Despite its name, `keyUsage` lists the extended key usages.
    const usages: readonly string[] = certificate.keyUsage ?? [ANY_USAGE];
    return (
      (usages.includes(usage) || usages.includes(ANY_USAGE)) &&
      (certificate.publicKey.asymmetricKeyDetails?.modulusLength ?? MIN_RSA_BITS) >= MIN_RSA_BITS &&
      (isAnchor || !WEAK_SIGNATURES.has(algorithm)) &&
      !extensions.has(NAME_CONSTRAINTS) &&
      [...extensions].every(([id, { isCritical }]) => !isCritical || MAY_BE_CRITICAL.has(id)) &&
      depth - 1 <= pathLimit(extensions.get(BASIC_CONSTRAINTS))
    );
  };
  return findPath(presented, anchors, accepts) !== null;
}

/**
 * Returns the DNS names among the subject alternative names, without parsing the text of `subjectAltName`.
 * @throws MalformedDer
 */
export function dnsNamesOf(certificate: X509Certificate): string[] {
  const extension = fieldsOf(certificate).extensions.get(ALTERNATIVE_NAMES);
  if (extension === undefined) return [];
  const [names] = elements(extension.value);
  return [...children(names)]
    .filter(({ tag }) => tag === DNS_NAME_TAG)
    .map(({ content }) => content.toString("latin1"));
}

function isCurrent({ validFromDate, validToDate }: X509Certificate): boolean {
  const now = Date.now();
  return validFromDate.getTime() <= now && now <= validToDate.getTime();
}

/**
 * Returns true if the certificate may serve as a trust anchor although it has no basic constraints. As in OpenSSL, it
 * must either be self-issued and have no extensions (as in version 1), or have a key usage extension, which OpenSSL
 * requires to allow certificate signing.
 */
function isLegacyRoot(certificate: X509Certificate): boolean {
  try {
    const { extensions } = fieldsOf(certificate);
    if (extensions.size === 0) return certificate.subject === certificate.issuer;
    return !extensions.has(BASIC_CONSTRAINTS) && extensions.has(KEY_USAGE);
  } catch {
    // The certificate cannot be parsed here, although OpenSSL, which also reads encodings other than DER, may accept
    // it.
    return false;
  }
}

interface Extension {
  readonly isCritical: boolean;
  readonly value: Buffer;
}

function fieldsOf({ raw }: X509Certificate): { algorithm: string; extensions: Map<string, Extension> } {
  const [certificate] = elements(raw);
  const [signed, signatureAlgorithm] = children(certificate);
  const [algorithm] = children(signatureAlgorithm);
  const wrapper = [...children(signed)].find(({ tag }) => tag === EXTENSIONS_TAG);
  const extensions = new Map<string, Extension>();
  for (const list of wrapper === undefined ? [] : elements(wrapper.content)) {
    for (const extension of children(list)) {
      // The fields of an extension are its ID, an optional critical flag, and its value.
      const [id, ...rest] = Array.from(children(extension), ({ content }) => content);
      const value = rest.pop();
      if (id && value) extensions.set(id.toString("hex"), { isCritical: Boolean(rest[0]?.[0]), value });
    }
  }
  return { algorithm: algorithm?.content.toString("hex") ?? "", extensions };
}

/** Returns the maximum number of intermediate CAs allowed below a CA. */
function pathLimit(basicConstraints: Extension | undefined): number {
  if (basicConstraints === undefined) return Number.POSITIVE_INFINITY;
  const [constraints] = elements(basicConstraints.value);
  const limit = [...children(constraints)].find(({ tag }) => tag === INTEGER);
  return limit === undefined ? Number.POSITIVE_INFINITY : Number.parseInt(limit.content.toString("hex"), 16);
}
