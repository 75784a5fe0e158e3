/**
 * The Nest module. `forRoot` imports two inner modules, because Nest orders lifecycle hooks by module:
 *
 *     start:     client ─▶ the application's modules ─▶ workers
 *     shutdown:  workers ─▶ the application's modules ─▶ client
 *
 * Handlers therefore run only while all providers are initialized, and every hook can use the client.
 */
import type { DynamicModule, FactoryProvider, Provider, Type } from "@nestjs/common";
import { ModulesContainer } from "@nestjs/core";
import { connect, Quorate, type QuorateOptions, start } from "../../index.ts";
import { checkOptions, invalidArgument, MISPLACED, required } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { QUEUE } from "../../work/queue/queue.ts";
import { TASK } from "../../work/tasks/store/options/options.ts";
import { Dashboards } from "./dashboard-controller.ts";
import {
  ASYNC_MODULE,
  checkModuleOptions,
  type ModuleSettings,
  type QueueRegistration,
  type QuorateModuleAsyncOptions,
  type QuorateModuleOptions,
  type TaskRegistration,
} from "./options.ts";
import { REGISTER_METHOD, REGISTRATIONS, type Registration, registeredOptions } from "./registry.ts";
import { getQueueToken, getTaskToken } from "./tokens.ts";
import { Workers } from "./workers.ts";

/** A Nest `DynamicModule`, for the `imports` of a module. */
export interface QuorateDynamicModule {
  readonly module: new () => object;
}

const OPTIONS = Symbol("Quorate options");

class QuorateClientModule {}
class QuorateWorkersModule {}

/** Provides the client, task types and queues, and runs the decorated handlers of the whole application. */
export class QuorateModule {
  /**
   * Provides the client to all modules. Import it once.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  static forRoot(options: QuorateModuleOptions): QuorateDynamicModule {
    const checked = checkModuleOptions("QuorateModule.forRoot", options);
    return rootModule({ provide: OPTIONS, useFactory: () => checked }, []);
  }

  /** Like `forRoot`, with options that depend on other providers. */
  static forRootAsync(options: QuorateModuleAsyncOptions): QuorateDynamicModule {
    const call = "QuorateModule.forRootAsync";
    const { imports = [], inject = [], useFactory } = checkOptions(call, options, ASYNC_MODULE);
    const create = async (...dependencies: never[]) => checkModuleOptions(call, await useFactory(...dependencies));
    return rootModule({ provide: OPTIONS, inject, useFactory: create } as FactoryProvider, imports as DynamicModule[]);
  }

  /** Provides task types for `InjectTask` in the importing module. The options also apply to the types' handlers. */
  static registerTask(...types: readonly (string | TaskRegistration)[]): QuorateDynamicModule {
    return featureModule("task", types, { ...TASK, [MISPLACED]: { concurrency: "set it in @ProcessTask()" } });
  }

  /** Provides queues for `InjectQueue` in the importing module. The options also apply to the queues' handlers. */
  static registerQueue(...queues: readonly (string | QueueRegistration)[]): QuorateDynamicModule {
    return featureModule("queue", queues, {
      ...QUEUE,
      codec: is.codec,
      [MISPLACED]: { concurrency: "set it in @ProcessQueue()" },
    });
  }
}

function rootModule(options: Provider, imports: DynamicModule[]): DynamicModule {
  const client: Provider = { provide: Quorate, inject: [OPTIONS, ModulesContainer], useFactory: openClient };
  const closer: Provider = {
    provide: "Quorate shutdown",
    inject: [Quorate, OPTIONS, Dashboards],
    useFactory: (q: Quorate, { client: supplied, logger }: ModuleSettings, dashboards: Dashboards) => {
      const detach = logger && logOf(q.store.clock).attach(logger);
      return {
        async onApplicationShutdown(): Promise<void> {
          await dashboards.close();
          if (supplied === undefined) await q.close();
          detach?.();
        },
      };
    },
  };
  const workers: Provider = {
    provide: Workers,
    inject: [Quorate, OPTIONS, ModulesContainer],
    useFactory: (q: Quorate, settings: ModuleSettings, modules: ModulesContainer) => {
      // Nest starts modules in descending order of their distance from the root, and stops them in reverse. It sorts
      // them after it has created the providers. Without this, the root module's providers would be destroyed before
      // the drain.
      for (const module of instancesOf(QuorateClientModule, modules)) module.distance = Number.POSITIVE_INFINITY;
      for (const module of instancesOf(QuorateWorkersModule, modules)) module.distance = -1;
      return new Workers(q, settings, modules);
    },
  };
  return {
    module: QuorateModule,
    imports: [
      {
        module: QuorateClientModule,
        global: true,
        imports,
        providers: [options, client, Dashboards, closer],
        exports: [OPTIONS, Quorate, Dashboards],
      },
      { module: QuorateWorkersModule, providers: [workers] },
    ],
  };
}

async function openClient(options: ModuleSettings, modules: ModulesContainer): Promise<Quorate> {
  const { length } = instancesOf(QuorateClientModule, modules);
  if (length > 1) {
    throw invalidArgument(`QuorateModule: forRoot or forRootAsync is imported ${length} times: import it only once`);
  }
  if (options.client !== undefined) return options.client;
  const { logger } = options;
  const withLogger = <T extends QuorateOptions | undefined>(given: T): T =>
    logger === undefined ? given : { logger, ...given };
  return await (options.connect === undefined
    ? start(withLogger(options.start))
    : connect(withLogger(options.connect)));
}

function instancesOf(type: Type, modules: ModulesContainer): { distance: number }[] {
  return [...modules.values()].filter(({ metatype }) => metatype === type);
}

function featureModule(
  kind: Registration["kind"],
  entries: readonly (string | { readonly name: string })[],
  spec: object,
): DynamicModule {
  const call = `QuorateModule.${REGISTER_METHOD[kind]}`;
  const registrations = entries.map((entry): Registration => {
    const given = typeof entry === "string" ? { name: entry } : entry;
    const { name, ...options } = checkOptions(call, given, { name: required(is.nameOf(kind)), ...spec });
    return { kind, name, options };
  });
  const providers = registrations.map(({ name }) => ({
    provide: kind === "task" ? getTaskToken(name) : getQueueToken(name),
    inject: [Quorate, ModulesContainer],
    useFactory: (q: Quorate, modules: ModulesContainer) => {
      const options = registeredOptions(modules, kind, name) ?? {};
      return kind === "task" ? q.tasks.type(name, options) : q.queue(name, options);
    },
  }));
  return {
    module: QuorateModule,
    providers: [{ provide: REGISTRATIONS, useValue: registrations }, ...providers],
    exports: providers.map(({ provide }) => provide),
  };
}
