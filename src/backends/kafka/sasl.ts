/** Validates the SASL options, and logs connections in. */
import { callbackify } from "node:util";
import type { Connection, SASLCustomAuthenticator, SASLOptions } from "@platformatic/kafka";
import type { saslAuthenticateV2 } from "@platformatic/kafka/apis";
import { currentSecret, orFunction, type Secret } from "../../client/connection/secret.ts";
import { messageOf } from "../../client/context/error-message.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { authFailed, unavailable } from "../../client/drivers/errors.ts";
import { invalidArgument, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { fromConnection } from "./errors.ts";
import type { Peer } from "./peer.ts";
import type { KafkaOptions } from "./types.ts";

type SaslOptions = Pick<KafkaOptions, "username" | "password" | "mechanism" | "token" | "oauthBearerExtensions">;
type Exchange = saslAuthenticateV2.SASLAuthenticationAPI;
type Response = saslAuthenticateV2.SaslAuthenticateResponse;

interface Bearer {
  readonly mechanism: "OAUTHBEARER";
  readonly token: NonNullable<SaslOptions["token"]>;
  readonly extensions: Readonly<Record<string, string>>;
}

interface Password {
  readonly mechanism: "PLAIN" | "SCRAM-SHA-256" | "SCRAM-SHA-512";
  readonly username: Secret;
  readonly password: Secret;
}

export type Credentials = Bearer | Password;

/** Surrounding white space is allowed, because token files usually end with a newline. */
const TOKEN = /^\s*[!-~]+\s*$/;
const TOKEN_FORM = 'the access token as a string, without "Bearer "';
const tokenText = is.secret(is.matching(TOKEN, ""), `${TOKEN_FORM}, or a function that returns it`);

export const SASL: Spec<SaslOptions> = {
  username: orFunction(is.nonEmptyText),
  password: orFunction(is.secret(is.nonEmptyText, "a non-empty string")),
  mechanism: is.oneOf("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"),
  token: orFunction(tokenText),
  oauthBearerExtensions: is.recordOf(is.secret(is.matching(/^[ -~]+$/, ""), "printable ASCII text")),
};

/**
 * Returns the credentials, or null for a connection without SASL.
 * @throws QuorateError `INVALID_ARGUMENT` if the options do not fit the mechanism
 */
export function credentialsOf(options: SaslOptions): Credentials | null {
  const { username = "", password = "", token, oauthBearerExtensions } = options;
  const { mechanism = token === undefined ? "PLAIN" : "OAUTHBEARER" } = options;
  if (mechanism !== "OAUTHBEARER") {
    if (token !== undefined || oauthBearerExtensions !== undefined) {
      throw invalidArgument(
        `connect: token and oauthBearerExtensions need the mechanism OAUTHBEARER, not ${mechanism}`,
      );
    }
    if (username === "" && password === "" && options.mechanism === undefined) return null;
    if (username === "" || password === "") throw invalidArgument("connect: SASL needs both a username and a password");
    return { mechanism, username, password };
  }
  if (token === undefined || username !== "" || password !== "") {
    throw invalidArgument("connect: OAUTHBEARER needs the option token, and no username or password");
  }
  const extensions = oauthBearerExtensions ?? {};
  for (const name of Object.keys(extensions)) {
    is.matching(/^(?!auth$)[A-Za-z]+$/, 'only letters, and not "auth"')(name, "connect", "an OAuth extension's name");
  }
  return { mechanism, token, extensions };
}

/**
 * Returns the peer library's SASL options for one connection. The library is not told the session's lifetime, because
 * its timer would keep an idle process alive, and would overflow for a lifetime above 24 days.
 * @param onSession called after each login with the session's lifetime in ms, or 0 if it does not expire
 */
export function saslOptions(
  peer: Peer,
  credentials: Credentials,
  tokenTimeoutMs: number,
  onSession: (lifetimeMs: number) => void,
): SASLOptions {
  const logIn = async (connection: Connection, exchange: Exchange): Promise<Response> => {
    const response = await (credentials.mechanism === "OAUTHBEARER"
      ? sendToken(connection, exchange, credentials, tokenTimeoutMs)
      : sendPassword(peer, connection, exchange, credentials));
    onSession(Number(response.sessionLifetimeMs));
    return { ...response, sessionLifetimeMs: 0n };
  };
  const authenticate: SASLCustomAuthenticator = (_mechanism, connection, exchange, _user, _password, _token, done) =>
    callbackify(logIn)(connection, exchange, done);
  return { mechanism: credentials.mechanism, authenticate };
}

async function sendPassword(
  peer: Peer,
  connection: Connection,
  exchange: Exchange,
  login: Password,
): Promise<Response> {
  const [username, password] = await Promise.all([
    currentSecret(login.username, "username", nodeClock),
    currentSecret(login.password, "password", nodeClock),
  ]);
  const hash = login.mechanism === "SCRAM-SHA-256" ? "SHA-256" : "SHA-512";
  const response =
    login.mechanism === "PLAIN"
      ? peer.saslPlain.authenticate(exchange, connection, username, password)
      : peer.saslScramSha.authenticate(exchange, connection, hash, username, password);
  return await withReason(response, connection, password);
}

/** Adds the broker's reason to a refusal. */
function withReason(response: Promise<Response>, { host, port }: Connection, secret: string): Promise<Response> {
  return response.catch((error: unknown) => {
    throw fromConnection(error, `${host}:${port}`, secret);
  });
}

/** Implements RFC 7628. The peer library would take the broker's error challenge for a successful login. */
async function sendToken(connection: Connection, exchange: Exchange, bearer: Bearer, ms: number): Promise<Response> {
  const token = await currentToken(bearer, ms);
  const fields = Object.entries({ auth: `Bearer ${token}`, ...bearer.extensions });
  const message = `n,,\x01${fields.map(([name, value]) => `${name}=${value}\x01`).join("")}\x01`;
  const response = await withReason(exchange.async(connection, Buffer.from(message)), connection, token);
  if (response.authBytes.length === 0) return response;
  const status = /"status"\s*:\s*"(\w{1,64})"/.exec(response.authBytes.toString())?.[1] ?? "no reason given";
  throw authFailed(
    `Kafka at ${connection.host}:${connection.port} rejected the token (${status}): check its expiry, audience and scope; to refresh it, give token as a function`,
  );
}

async function currentToken({ token }: Bearer, timeoutMs: number): Promise<string> {
  using ctx = new OperationContext(nodeClock, { timeoutMs });
  let current: unknown;
  try {
    current = typeof token === "string" ? token : await ctx.race(Promise.resolve(token()));
  } catch (error) {
    // The identity provider may be down, so the login is retried. The error is not kept as the cause, because those of
    // HTTP clients contain the request with its client secret.
    const isLate = ctx.isDone && hasCode(error, "TIMEOUT");
    throw unavailable(
      `the token function ${isLate ? `did not return within ${timeoutMs} ms` : `failed: ${messageOf(error)}`}`,
    );
  }
  if (typeof current === "string" && TOKEN.test(current)) return current.trim();
  throw authFailed(`the token function's result is not valid (${typeof current}, not shown): return ${TOKEN_FORM}`);
}
