/** Injection tokens, and the decorators that inject them. */
import { Inject } from "@nestjs/common";
import { Quorate } from "../../index.ts";
import * as is from "../../shared/arguments/rules.ts";

/** Returns the injection token of a task type, for `app.get()` and `overrideProvider()`. */
export function getTaskToken(name: string): string {
  // Nest prints the token when the provider is missing, so it names the call that creates the provider.
  return `QuorateModule.registerTask(${JSON.stringify(is.nonEmptyText(name, "InjectTask", "name"))})`;
}

/** Returns the injection token of a queue, for `app.get()` and `overrideProvider()`. */
export function getQueueToken(name: string): string {
  return `QuorateModule.registerQueue(${JSON.stringify(is.nonEmptyText(name, "InjectQueue", "name"))})`;
}

/** Injects the client. A constructor parameter of type `Quorate` needs no decorator, because the class is the token. */
export function InjectQuorate(): PropertyDecorator & ParameterDecorator {
  return Inject(Quorate);
}

/** Injects a `TaskType`. The provider's module must import `QuorateModule.registerTask()` with this name. */
export function InjectTask(name: string): PropertyDecorator & ParameterDecorator {
  return Inject(getTaskToken(name));
}

/** Injects a `Queue`. The provider's module must import `QuorateModule.registerQueue()` with this name. */
export function InjectQueue(name: string): PropertyDecorator & ParameterDecorator {
  return Inject(getQueueToken(name));
}
