/** Translates etcd's TLS version and cipher suite flags from Go's names to OpenSSL's. */
import type { SecureContextOptions, SecureVersion } from "node:tls";
import { describeRuntime, runtime } from "../../../shared/node/runtime.ts";
import type { MemberOptions } from "../member-options.ts";

type ProtocolOptions = Pick<MemberOptions, "cipherSuites" | "tlsMinVersion" | "tlsMaxVersion">;

const VERSIONS = new Map<string | undefined, SecureVersion>([
  ["TLS1.2", "TLSv1.2"],
  ["TLS1.3", "TLSv1.3"],
]);

/** The TLS 1.3 suites are always enabled, as in Go. */
const TLS13_SUITES = ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"];

/**
 * Maps Go's suite names to OpenSSL's, in order of preference. Null marks an insecure suite that Go has but Node.js does
 * not offer.
 */
const TLS12_SUITES = new Map<string, string | null>([
  ...ecdhe("AES_128_GCM_SHA256", "AES128-GCM-SHA256"),
  ...ecdhe("AES_256_GCM_SHA384", "AES256-GCM-SHA384"),
  ...ecdhe("CHACHA20_POLY1305_SHA256", "CHACHA20-POLY1305"),
  ...ecdhe("CHACHA20_POLY1305", "CHACHA20-POLY1305"),
  ...ecdhe("AES_128_CBC_SHA", "AES128-SHA"),
  ...ecdhe("AES_256_CBC_SHA", "AES256-SHA"),
  ...ecdhe("AES_128_CBC_SHA256", "AES128-SHA256"),
  ["TLS_RSA_WITH_AES_128_GCM_SHA256", "AES128-GCM-SHA256"],
  ["TLS_RSA_WITH_AES_256_GCM_SHA384", "AES256-GCM-SHA384"],
  ["TLS_RSA_WITH_AES_128_CBC_SHA", "AES128-SHA"],
  ["TLS_RSA_WITH_AES_256_CBC_SHA", "AES256-SHA"],
  ["TLS_RSA_WITH_AES_128_CBC_SHA256", "AES128-SHA256"],
  ["TLS_RSA_WITH_3DES_EDE_CBC_SHA", null],
  ["TLS_RSA_WITH_RC4_128_SHA", null],
  ["TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA", null],
  ["TLS_ECDHE_RSA_WITH_RC4_128_SHA", null],
  ["TLS_ECDHE_ECDSA_WITH_RC4_128_SHA", null],
]);

function ecdhe(go: string, openssl: string): [string, string][] {
  return ["ECDSA", "RSA"].map((key) => [`TLS_ECDHE_${key}_WITH_${go}`, `ECDHE-${key}-${openssl}`]);
}

export function protocolProblems({ cipherSuites = [], tlsMinVersion, tlsMaxVersion }: ProtocolOptions): string[] {
  const problems = cipherSuites
    .filter((name) => !TLS12_SUITES.has(name) && !TLS13_SUITES.includes(name))
    .map(
      (name) =>
        `--cipher-suites: unexpected TLS cipher suite ${JSON.stringify(name)}; use Go's names, such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256`,
    );
  for (const [bound, version] of Object.entries({ min: tlsMinVersion, max: tlsMaxVersion })) {
    if (!version || VERSIONS.has(version)) continue;
    problems.push(`--tls-${bound}-version: unexpected TLS version ${JSON.stringify(version)}; use TLS1.2 or TLS1.3`);
  }
  if (tlsMinVersion === "TLS1.3" && tlsMaxVersion === "TLS1.2") {
    problems.push("--tls-min-version TLS1.3 is greater than --tls-max-version TLS1.2: change one of them");
  }
  if (tlsMinVersion === "TLS1.3" && cipherSuites.length > 0) {
    problems.push("--cipher-suites applies only to TLS 1.2, but --tls-min-version is TLS1.3: remove one of them");
  }
  return problems;
}

export function protocolWarnings({ cipherSuites = [] }: ProtocolOptions): string[] {
  if (cipherSuites.length > 0 && runtime() === "Deno") {
    return [
      `ignoring --cipher-suites because ${describeRuntime()} cannot restrict them: use Node, or replace the flag with --tls-min-version=TLS1.3`,
    ];
  }
  const broken = cipherSuites.filter((name) => TLS12_SUITES.get(name) === null);
  return broken.length === 0 ? [] : [`ignoring ${broken.join(", ")} in --cipher-suites: RC4 and 3DES are insecure`];
}

export function protocolSettings({
  cipherSuites = [],
  tlsMinVersion,
  tlsMaxVersion,
}: ProtocolOptions): SecureContextOptions {
  const chosen = [...TLS12_SUITES].flatMap(([go, openssl]) => (cipherSuites.includes(go) ? (openssl ?? []) : []));
  return {
    minVersion: VERSIONS.get(tlsMinVersion) ?? "TLSv1.2",
    maxVersion: VERSIONS.get(tlsMaxVersion) ?? "TLSv1.3",
    ...(cipherSuites.length === 0 ? {} : { ciphers: [...TLS13_SUITES, ...chosen].join(":") }),
  };
}
