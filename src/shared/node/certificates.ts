/** Generates ECDSA P-256 keys and X.509 certificates. Load it with a dynamic import: its ASN.1 library is large. */

import type { KeyObject } from "node:crypto";
import { createHash, createPrivateKey, generateKeyPairSync, randomBytes, sign, X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import { AsnConvert, OctetString } from "@peculiar/asn1-schema";
import * as x509 from "@peculiar/asn1-x509";
import { GrpcStatus, QuorateError } from "../../errors.ts";

/** A certificate and its private key, in PEM. */
export interface KeyPair {
  readonly cert: string;
  readonly key: string;
}

export interface CertificateRequest {
  readonly commonName: string;
  /** DNS names and IP addresses. Without this list, the certificate authenticates only clients. */
  readonly hosts?: readonly string[];
  readonly days: number;
  /** The issuing CA. By default the certificate is self-signed. */
  readonly issuer?: KeyPair;
  readonly isCa?: boolean;
}

const DAY_MS = 86_400_000;
/**
 * A certificate's validity starts this long before it is issued, so that machines whose clocks are behind accept it.
 */
const CLOCK_SKEW_MS = 3_600_000;
const LAST_TIME_MS = Date.UTC(9999, 11, 31);
const COMMON_NAME = "2.5.4.3";

/** @throws QuorateError `CONFIG` if the issuer's key type is not supported */
export function issueCertificate(request: CertificateRequest): KeyPair {
  const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const signer = request.issuer === undefined ? privateKey : createPrivateKey(request.issuer.key);
  const issuer =
    request.issuer && AsnConvert.parse(new X509Certificate(request.issuer.cert).raw, x509.Certificate).tbsCertificate;
  const subjectPublicKeyInfo = AsnConvert.parse(
    publicKey.export({ type: "spki", format: "der" }),
    x509.SubjectPublicKeyInfo,
  );
  const subject = nameOf(request.commonName);
  const { algorithm, hash } = signatureScheme(signer);
  const tbsCertificate = new x509.TBSCertificate({
    version: x509.Version.v3,
    // The first byte keeps the number positive and its encoding minimal.
    serialNumber: Uint8Array.from([0x40, ...randomBytes(16)]).buffer,
    signature: algorithm,
    issuer: issuer?.subject ?? subject,
    subject,
    validity: validityOf(request.days),
    subjectPublicKeyInfo,
    extensions: new x509.Extensions([...usage(request), ...keyIdentifiers(subjectPublicKeyInfo, issuer)]),
  });
  const signatureValue = Uint8Array.from(sign(hash, Buffer.from(AsnConvert.serialize(tbsCertificate)), signer)).buffer;
  const der = AsnConvert.serialize(
    new x509.Certificate({ tbsCertificate, signatureAlgorithm: algorithm, signatureValue }),
  );
  return {
    cert: new X509Certificate(Buffer.from(der)).toString(),
    key: privateKey.export({ type: "pkcs8", format: "pem" }).toString(),
  };
}

function nameOf(commonName: string): x509.Name {
  const value = new x509.AttributeValue({ utf8String: commonName });
  return new x509.Name([
    new x509.RelativeDistinguishedName([new x509.AttributeTypeAndValue({ type: COMMON_NAME, value })]),
  ]);
}

function validityOf(days: number): x509.Validity {
  // RFC 5280 forbids fractions of a second.
  const after = (ms: number): Date => new Date(Math.floor(Math.min(Date.now() + ms, LAST_TIME_MS) / 1_000) * 1_000);
  return new x509.Validity({ notBefore: after(-CLOCK_SKEW_MS), notAfter: after(days * DAY_MS) });
}

function signatureScheme(key: KeyObject): { algorithm: x509.AlgorithmIdentifier; hash: string | null } {
  const type = key.asymmetricKeyType;
  const { AlgorithmIdentifier } = x509;
  if (type === "ec")
    return { algorithm: new AlgorithmIdentifier({ algorithm: "1.2.840.10045.4.3.2" }), hash: "sha256" };
  if (type === "ed25519") return { algorithm: new AlgorithmIdentifier({ algorithm: "1.3.101.112" }), hash: null };
  if (type === "rsa") {
    return {
      algorithm: new AlgorithmIdentifier({ algorithm: "1.2.840.113549.1.1.11", parameters: null }),
      hash: "sha256",
    };
  }
  throw new QuorateError(
    "CONFIG",
    GrpcStatus.invalidArgument,
    `the CA's key has type ${type}: use an ECDSA, RSA or Ed25519 key`,
  );
}

function usage({ isCa = false, hosts }: CertificateRequest): x509.Extension[] {
  const { digitalSignature, keyCertSign, cRLSign } = x509.KeyUsageFlags;
  const extensions = [
    extension(x509.id_ce_basicConstraints, new x509.BasicConstraints({ cA: isCa }), true),
    extension(x509.id_ce_keyUsage, new x509.KeyUsage(digitalSignature | (isCa ? keyCertSign | cRLSign : 0)), true),
  ];
  if (!isCa) {
    const purposes = [...(hosts === undefined ? [] : [x509.id_kp_serverAuth]), x509.id_kp_clientAuth];
    extensions.push(extension(x509.id_ce_extKeyUsage, new x509.ExtendedKeyUsage(purposes)));
  }
  const names = [...new Set(hosts)].map(alternativeName);
  if (names.length > 0) extensions.push(extension(x509.id_ce_subjectAltName, new x509.SubjectAlternativeName(names)));
  return extensions;
}

function alternativeName(host: string): x509.GeneralName {
  if (isIP(host) === 0) return new x509.GeneralName({ dNSName: host });
  // The encoder accepts neither zone IDs nor the dotted form of IPv6 addresses.
  const iPAddress = isIP(host) === 4 ? host : new URL(`http://[${host.replace(/%.*/, "")}]`).hostname.slice(1, -1);
  return new x509.GeneralName({ iPAddress });
}

/**
 * Returns the key identifier extensions. Verifiers use them to choose between CAs that have the same name, as during a
 * CA rotation.
 */
function keyIdentifiers(key: x509.SubjectPublicKeyInfo, issuer: x509.TBSCertificate | undefined): x509.Extension[] {
  const digest = createHash("sha256").update(Buffer.from(key.subjectPublicKey)).digest();
  const own = extension(
    x509.id_ce_subjectKeyIdentifier,
    new x509.SubjectKeyIdentifier(Uint8Array.from(digest.subarray(0, 20))),
  );
  const issuers = issuer?.extensions?.find(({ extnID }) => extnID === x509.id_ce_subjectKeyIdentifier);
  if (issuers === undefined) return [own];
  const keyIdentifier = AsnConvert.parse(issuers.extnValue, x509.KeyIdentifier);
  return [own, extension(x509.id_ce_authorityKeyIdentifier, new x509.AuthorityKeyIdentifier({ keyIdentifier }))];
}

function extension(extnID: string, value: object, critical = false): x509.Extension {
  return new x509.Extension({ extnID, critical, extnValue: new OctetString(AsnConvert.serialize(value)) });
}
