/** Validates the authentication and audit options, and loads the keys that `--auth-token` names. */
import { createPrivateKey, createPublicKey, createSecretKey, type KeyObject } from "node:crypto";
import { readFileSync } from "node:fs";
import type { Logger } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { parseDuration } from "../../../shared/arguments/duration.ts";
import { hasKeyText, hideKeyText } from "../../../shared/arguments/secret-text.ts";
import { lineEndingHint } from "../../../shared/node/pem-checks.ts";
import type { MemberOptions } from "../member-options.ts";
import { auditPathProblems } from "./audit-file.ts";
import type { JwtSettings } from "./jwt-tokens.ts";

export type AuthOptions = Partial<
  Pick<MemberOptions, "authToken" | "authTokenTtl" | "clientCertAuth" | "auditLog" | "dataDir" | "logger">
>;

export type TokenSettings = "none" | "simple" | JwtSettings;

const DEFAULT_JWT_TTL = "5m";
const JWT_OPTIONS = ["sign-method", "pub-key", "priv-key", "ttl"];
/** The minimum RSA key size (RFC 7518, section 3.3). */
const MIN_RSA_BITS = 2_048;
/** The key type or curve of each signing method, as Node names it. */
const KEY_TYPES: ReadonlyMap<string, string> = new Map([
  ...["HS256", "HS384", "HS512"].map((method) => [method, "secret"] as const),
  ...["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"].map((method) => [method, "rsa"] as const),
  ["ES256", "prime256v1"],
  ["ES384", "secp384r1"],
  ["ES512", "secp521r1"],
  ["EdDSA", "ed25519"],
]);

/** Returns every problem in these options that would prevent a member from starting. Creates no file. */
export function authProblems({ authToken, auditLog, dataDir }: AuthOptions): string[] {
  const problems: string[] = [];
  parseAuthToken(authToken, problems);
  return auditLog ? [...problems, ...auditPathProblems(auditLog, dataDir)] : problems;
}

/** @throws QuorateError CONFIG */
export function tokenSettings({ authToken, logger }: AuthOptions): TokenSettings {
  const problems: string[] = [];
  const settings = parseAuthToken(authToken, problems, logger);
  if (settings !== null && problems.length === 0) return settings;
  throw new QuorateError("CONFIG", GrpcStatus.invalidArgument, problems.join("\n"));
}

type Report = (problem: string) => null;

function parseAuthToken(text: string | undefined, problems: string[], logger?: Logger): TokenSettings | null {
  const report: Report = (problem) => {
    problems.push(`--auth-token: ${problem}`);
    return null;
  };
  const [type, ...pairs] = (text ?? "simple").split(",");
  const options = new Map<string, string>();
  for (const pair of pairs) {
    const [name = "", value, excess] = pair.split("=");
    if (value === undefined || excess !== undefined)
      report(
        `${JSON.stringify(hideKeyText(pair))} is not an option; use NAME=VALUE${hasKeyText(pair) ? ", with a path as the value" : ""}`,
      );
    else if (options.has(name)) report(`${JSON.stringify(name)} is given twice; remove one`);
    else options.set(name, value);
  }
  const ignored = [...options.keys()].filter((name) => type !== "jwt" || !JWT_OPTIONS.includes(name));
  if (ignored.length > 0) logger?.warn({ options: ignored.map(hideKeyText) }, "ignoring unknown --auth-token options");
  if (type === "") return "none";
  if (type === "simple") return type;
  if (type === "jwt") return parseJwt(options, report);
  return report(`the type ${JSON.stringify(hideKeyText(type ?? ""))} is unknown; use simple or jwt`);
}

function parseJwt(options: ReadonlyMap<string, string>, report: Report): JwtSettings | null {
  const ttl = options.get("ttl") || DEFAULT_JWT_TTL;
  const ttlMs = parseDuration(ttl) ?? report(`ttl ${JSON.stringify(ttl)} is not a duration; use one such as 10m`);
  const algorithm = options.get("sign-method") ?? "";
  const keyType = KEY_TYPES.get(algorithm);
  if (keyType === undefined) {
    return report(`sign-method ${JSON.stringify(algorithm)} is unknown; use ${[...KEY_TYPES.keys()].join(", ")}`);
  }
  const isHmac = keyType === "secret";
  if (!options.get("priv-key") && (isHmac || !options.get("pub-key"))) {
    return report(
      `${algorithm} needs a key; add priv-key=PATH${isHmac ? "" : ", or pub-key=PATH to only verify tokens"}`,
    );
  }
  const load = (option: string, parse: (bytes: Buffer) => KeyObject): KeyObject | null => {
    const path = options.get(option);
    if (!path) return null;
    const name = `${option} ${JSON.stringify(path)}`;
    let text: string | undefined;
    try {
      const bytes = readFileSync(path);
      text = bytes.toString();
      const key = parse(bytes);
      const problem = keyProblem(key, keyType, algorithm);
      return problem === null ? key : report(`${name} ${problem}`);
    } catch (error) {
      if (hasKeyText(path)) return report(`${option} is the text of a key; save it to a file and give its path`);
      if (text?.trim() === "") return report(`${name} is empty; write the key to it`);
      if (!isHmac && text?.includes("-\0-\0-\0")) return report(`${name} is UTF-16; save it as UTF-8`);
      const hint = lineEndingHint("the file", text);
      return report(`cannot load ${name} (${(error as Error).message})${hint}; use a readable, unencrypted key file`);
    }
  };
  // The empty passphrase keeps OpenSSL from prompting for an encrypted key.
  const signingKey = load("priv-key", (key) =>
    isHmac ? createSecretKey(key) : createPrivateKey({ key, passphrase: "" }),
  );
  const publicKey = isHmac ? signingKey : load("pub-key", createPublicKey);
  const verificationKey = isHmac || signingKey === null ? publicKey : createPublicKey(signingKey);
  if (verificationKey === null) return null;
  if (publicKey?.equals(verificationKey) === false) return report("pub-key does not match priv-key; use one key pair");
  return ttlMs === null ? null : { algorithm, signingKey, verificationKey, ttlMs };
}

function keyProblem(key: KeyObject, expectedType: string, algorithm: string): string | null {
  if (key.type === "secret") return key.symmetricKeySize === 0 ? "is empty; write the shared secret to it" : null;
  const { namedCurve, modulusLength = MIN_RSA_BITS } = key.asymmetricKeyDetails ?? {};
  const type = namedCurve ?? key.asymmetricKeyType;
  if (type !== expectedType) return `has the type ${type}; ${algorithm} needs ${expectedType}`;
  return modulusLength < MIN_RSA_BITS ? `has ${modulusLength} bits; use at least ${MIN_RSA_BITS}` : null;
}
