/** Options of the Nest module. */
import type {
  Codec,
  ConnectOptions,
  Logger,
  QueueOptions,
  Quorate,
  StandardSchema,
  StartOptions,
  TaskOptions,
} from "../../index.ts";
import { checkOptions, invalidArgument, required, rule, type Spec, STRICT } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { moduleLogger, type NestLogger, toClientLogger } from "./logger.ts";

/** Options of `QuorateModule.forRoot`. Set exactly one of `connect`, `start` and `client`. */
export interface QuorateModuleOptions {
  /** Connects to a cluster with these options of `connect()`. */
  readonly connect?: ConnectOptions & { readonly endpoints: string | URL | readonly (string | URL)[] };
  /** Embeds a member with these options of `start()`. */
  readonly start?: StartOptions;
  /** An existing client. The module leaves it open on shutdown. */
  readonly client?: Quorate;
  /** If false, the application only produces: it runs no handlers and stores no schedules. Default: true. */
  readonly workers?: boolean;
  /** Whether the application fires the cluster's schedules. Default: only if it runs a `Scheduled` method. */
  readonly scheduler?: boolean;
  /** Maximum number of running tasks of all handlers that have no `sharedLimit` of their own. Default: no limit. */
  readonly totalConcurrency?: number;
  /** How long running handlers may take to finish on shutdown, in ms; default 30,000. */
  readonly drainTimeoutMs?: number;
  /** Receives the client's warnings and final failures, and the module's messages: a Nest, pino or winston logger. */
  readonly logger?: Logger | NestLogger;
}

/** The options after `checkModuleOptions`. */
export interface ModuleSettings extends QuorateModuleOptions {
  readonly logger?: Logger;
}

/** Options of `QuorateModule.forRootAsync`. */
export interface QuorateModuleAsyncOptions {
  /** The modules that export the providers in `inject`. */
  readonly imports?: readonly unknown[];
  /** The tokens of the factory's arguments. */
  readonly inject?: readonly unknown[];
  readonly useFactory: (...dependencies: never[]) => QuorateModuleOptions | Promise<QuorateModuleOptions>;
}

/** A task type's name and its options of `q.tasks.type()`. */
export interface TaskRegistration extends TaskOptions {
  readonly name: string;
  readonly schema?: StandardSchema;
}

/** A queue's name and its options of `q.queue()`. */
export interface QueueRegistration extends QueueOptions {
  readonly name: string;
  readonly codec?: Codec<never, unknown>;
}

/** `connect()` and `start()` check the contents. */
const optionsObject = rule("an object with options", (value) => typeof value === "object" && !Array.isArray(value));

const MODULE: Spec<QuorateModuleOptions> = {
  connect: optionsObject,
  start: optionsObject,
  client: is.objectWith("a client from await start() or await connect()", "store", "kv", "tasks"),
  workers: is.boolean,
  scheduler: is.boolean,
  totalConcurrency: is.integer(1),
  drainTimeoutMs: is.timeout,
  logger: moduleLogger,
  // Ignoring a misspelled `workers: false` would run handlers in a process that is not meant to.
  [STRICT]: true,
};

export const ASYNC_MODULE: Spec<QuorateModuleAsyncOptions> = {
  imports: is.arrayOf(is.anything),
  inject: is.arrayOf(is.anything),
  useFactory: required(is.callback),
  [STRICT]: true,
};

/** @throws QuorateError `INVALID_ARGUMENT` */
export function checkModuleOptions(call: string, given: QuorateModuleOptions): ModuleSettings {
  const { logger, ...options } = checkOptions(call, given, MODULE);
  const sources = ["connect", "start", "client"].filter((name) => name in options);
  if (sources.length === 1) return { ...options, ...(logger && { logger: toClientLogger(logger) }) };
  const found = sources.length === 0 ? "no client is configured" : `${sources.join(" and ")} are set together`;
  throw invalidArgument(
    `${call}: ${found}: give one of { connect: { endpoints } }, { start: { dataDir } } and { client }`,
  );
}
