/** Builds Nest applications without decorator syntax, which Node cannot run. */
import type { TestContext } from "node:test";
import { NestFactory } from "@nestjs/core";
import { QuorateModule } from "../../../src/integrations/nestjs/index.ts";
import { testCluster } from "../../../src/testkit/index.ts";

/** Applies decorators to the methods of a class, and returns the class. */
export function decorate(type, methods) {
  for (const [name, decorators] of Object.entries(methods)) {
    const descriptor = Object.getOwnPropertyDescriptor(type.prototype, name);
    Object.defineProperty(
      type.prototype,
      name,
      Reflect.decorate([decorators].flat(), type.prototype, name, descriptor),
    );
  }
  return type;
}

export async function createClient(t: TestContext) {
  const cluster = await testCluster({ members: 1 });
  t.after(() => cluster.close());
  return await cluster.connect();
}

/** Starts an application whose root module has this metadata. `warnings` collects what it logs. */
export async function startApplication({ imports = [], ...metadata }, options?: object) {
  const warnings: string[] = [];
  const logger = { log() {}, warn: (line) => warnings.push(line), error: (line) => warnings.push(line) };
  if (options !== undefined) imports = [QuorateModule.forRoot(options), ...imports];
  const root = { module: class AppModule {}, imports, ...metadata };
  const app = await NestFactory.createApplicationContext(root, { logger, abortOnError: false });
  return {
    get: (token) => app.get(token),
    close: () => app.close(),
    [Symbol.asyncDispose]: () => app.close(),
    warnings,
  };
}
