/** Finds the decorated methods of an application's providers and controllers. */
import { ContextIdFactory, ModuleRef, type ModulesContainer } from "@nestjs/core";
import type { ScheduleOptions } from "../../index.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { type Declaration, declarationsOf } from "./decorators.ts";

type NestModule = NonNullable<ReturnType<ModulesContainer["get"]>>;
type Wrapper = NonNullable<ReturnType<NestModule["providers"]["get"]>>;
type Instance = Record<string | symbol, (...args: unknown[]) => unknown>;

interface Method {
  /** The class, method and module, for messages. */
  readonly label: string;
  /** Calls the method. In a request-scoped provider, `REQUEST` is the last argument. */
  readonly call: (...args: unknown[]) => Promise<unknown>;
}

export type Handler = Method & Exclude<Declaration, { readonly kind: "schedule" }>;

export interface Discovered {
  readonly handlers: readonly Handler[];
  readonly schedules: ReadonlyMap<string, ScheduleOptions>;
}

/** @throws QuorateError `INVALID_ARGUMENT` if a task type, queue or schedule is declared twice */
export function discover(modules: ModulesContainer): Discovered {
  const handlers: Handler[] = [];
  const schedules = new Map<string, ScheduleOptions>();
  const labels = new Map<string, string>();
  for (const [method, declarations] of decoratedMethods(modules)) {
    for (const declaration of withScheduledTasks(method, declarations)) {
      const subject = `${declaration.kind} ${JSON.stringify(declaration.name)}`;
      if (labels.has(subject)) {
        throw invalidArgument(
          `QuorateModule: ${subject} is declared by both ${labels.get(subject)} and ${method.label}: keep one, and list a provider in only one module`,
        );
      }
      labels.set(subject, method.label);
      if (declaration.kind === "schedule") {
        const task = declarations.find(({ kind }) => kind === "task") ?? declaration;
        schedules.set(declaration.name, { ...declaration.options, task: task.name });
      } else handlers.push({ ...method, ...declaration });
    }
  }
  return { handlers, schedules };
}

/** Adds a task type for each schedule of a method that has no `ProcessTask`. */
function withScheduledTasks(method: Method, declarations: readonly Declaration[]): readonly Declaration[] {
  const schedules = declarations.filter(({ kind }) => kind === "schedule");
  const tasks = declarations.filter(({ kind }) => kind === "task");
  if (schedules.length > 0 && tasks.length > 1) {
    throw invalidArgument(
      `QuorateModule: ${method.label} has @Scheduled and ${tasks.length} task types: keep one type`,
    );
  }
  if (tasks.length > 0) return declarations;
  return [...declarations, ...schedules.map(({ name }) => ({ kind: "task" as const, name, options: {} }))];
}

function* decoratedMethods(modules: ModulesContainer): Generator<[Method, readonly Declaration[]]> {
  // `useExisting`, or a factory that returns another provider, gives one instance several tokens.
  const seen = new Set<unknown>();
  for (const module of modules.values()) {
    for (const wrapper of [...module.providers.values(), ...module.controllers.values()]) {
      const isSingleton = wrapper.isDependencyTreeStatic() && !wrapper.isTransient;
      if (wrapper.isAlias || (isSingleton && seen.has(wrapper.instance))) continue;
      seen.add(wrapper.instance);
      const prototype = prototypeOf(wrapper);
      for (const [key, declarations] of declarationsOf(prototype)) {
        const call = async (...args: unknown[]): Promise<unknown> => {
          const instance = isSingleton
            ? (wrapper.instance as Instance)
            : await instantiate(module, wrapper, args.at(-1));
          return await Reflect.apply(instance[key] as Instance[string], instance, args);
        };
        yield [{ label: `${prototype?.constructor.name}.${String(key)} in ${module.name}`, call }, declarations];
      }
    }
  }
}

function prototypeOf({ metatype, inject, instance }: Wrapper): object | null {
  // A value provider has no metatype, and the metatype of a factory provider is the factory.
  if (metatype && !inject) return (metatype.prototype as object | undefined) ?? null;
  return typeof instance === "object" && instance !== null ? Reflect.getPrototypeOf(instance) : null;
}

/** Creates a request-scoped or transient provider for one task or message. */
async function instantiate(module: NestModule, wrapper: Wrapper, request: unknown): Promise<Instance> {
  const moduleRef = module.getProviderByKey<ModuleRef>(ModuleRef).instance;
  const contextId = ContextIdFactory.create();
  moduleRef.registerRequestByContextId(request, contextId);
  return await moduleRef.resolve<Instance>(wrapper.token, contextId, { strict: true });
}
