/**
 * What poolers and proxies send. The sources are `client_handler/error.ex` and `errors/` of Supavisor, `proxy/src` of
 * Neon, the troubleshooting page of RDS Proxy, `client.rs` and `messages.rs` of PgCat, and the responses of Pgpool-II 4.3.
 * The page of RDS Proxy has no SQLSTATEs, so its messages appear here with XX000, and the tests also try others.
 */
export type Meaning = "full" | "outage" | "credentials" | "no database" | "denied";

export interface ProxyMessage {
  readonly proxy: string;
  readonly meaning: Meaning;
  readonly code: string;
  readonly message: string;
}

/** A message has its proxy's usual SQLSTATE, unless it starts with another in brackets. */
function of(proxy: string, usual: string, messages: Partial<Record<Meaning, string[]>>): ProxyMessage[] {
  return Object.entries(messages).flatMap(([meaning, texts]) =>
    texts.map((text) => {
      const [, code = usual, message] = /^(?:\[(\w{5})\] )?(.*)/.exec(text);
      return { proxy, meaning: meaning as Meaning, code, message };
    }),
  );
}

export const PROXY_MESSAGES = [
  ...of("Supavisor", "XX000", {
    full: [
      "(EMAXCONNSESSION) max clients reached in session mode - max clients are limited to pool_size: 15",
      "(EMAXCONN) max client connections reached, limit: 200",
      "(EMAXPROXYCONN) max proxy connections reached, limit: 200",
      "(ECHECKOUTTIMEOUT) unable to check out connection from the pool after 60000ms in Transaction mode",
      "Max client connections reached",
      "MaxClientsInSessionMode: max clients reached - in Session mode max clients are limited to pool_size",
      "Max pools count reached",
      "Unable to check out connection from the pool due to timeout",
    ],
    outage: [
      "Tenant or user not found",
      "(ENOTFOUND) tenant/user postgres.abc not found",
      "(EDBHANDLEREXITED) connection to database closed. Check logs for more information",
      "(ECIRCUITBREAKER) too many authentication failures, new connections are temporarily blocked",
      "Failed to subscribe to tenant after multiple retries. Terminating.",
      "Authentication error, reason: :timeout, context: Handshake",
      "[08006] connection failure during authentication",
    ],
    credentials: [
      '[28P01] password authentication failed for user "postgres"',
      'Authentication error, reason: "Invalid format for user or db_name"',
      "(ESSLREQUIRED) SSL connection is required for user: postgres",
      "(EADDRNOTALLOWED) address not in tenant allow_list: {192, 0, 2, 1}",
    ],
  }),
  ...of("Neon", "XX000", {
    full: [
      "Too many connections to this endpoint. Please try again later.",
      "Too many connections attempts",
      "Failed to acquire permit to connect to the database. Too many database connection attempts are currently ongoing.",
    ],
    outage: ["Couldn't connect to compute node", "Control plane request failed", "Authentication timed out"],
    credentials: [
      "password authentication failed for user 'app'",
      "connection is insecure (try using `sslmode=require`)",
      "This IP address 192.0.2.1 is not allowed to connect to this endpoint. Please add it to the allowed list in the Neon console.",
    ],
  }),
  ...of("RDS Proxy", "XX000", {
    full: [
      "The maximum number of client connections to the proxy exceeded 1000.",
      "Rate of connection to proxy exceeded 200.",
      "The IAM authentication failed because of too many competing requests.",
      "Timed-out waiting to acquire database connection.",
      "Request returned an error: sorry, too many clients already",
    ],
    outage: ["Unknown error.", "Request returned an error: the database system is starting up"],
    credentials: [
      "The password that was provided for the role app is wrong.",
      "The IAM authentication failed for the role app. Check the IAM token for this role and try again.",
      "This RDS proxy has no credentials for the role app. Check the credentials for this role and try again.",
      "This RDS Proxy requires TLS connections.",
      "IAM authentication is allowed only with SSL connections.",
    ],
    "no database": ['Request returned an error: database "shop" does not exist'],
    denied: ['Request returned an error: permission denied for database "shop"'],
  }),
  ...of("PgCat", "58000", {
    outage: ["could not get connection from the pool - AllServersDown"],
    credentials: ['[28P01] password authentication failed for user "app"'],
    "no database": ['No pool configured for database: "shop", user: "app"'],
  }),
  ...of("Pgpool-II", "XX000", {
    full: ["[53300] Sorry, too many clients already"],
    outage: [
      "failed to create a backend connection",
      "all backend nodes are down, pgpool requires at least one valid node",
      "pgpool is not accepting any new connections",
      "unable to read data from DB node 0",
    ],
    credentials: ["failed to authenticate with backend using SCRAM", "md5 authentication failed"],
  }),
  ...of("PgBouncer", "08P01", {
    full: ["no more connections allowed (max_client_conn)", "query_wait_timeout"],
    outage: ["server login has been failing, try again later (server_login_retry)"],
    credentials: ["password authentication failed", "SSL required"],
    "no database": ["no such database: shop"],
  }),
];

export const TRANSIENT_MESSAGES = PROXY_MESSAGES.filter(({ meaning }) => meaning === "full" || meaning === "outage");
