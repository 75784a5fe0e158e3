const { NestFactory } = require("@nestjs/core");
const { Quorate } = require("quorate");
const { ProcessTask, QuorateModule } = require("quorate/nestjs");
const { testCluster } = require("quorate/testing");

test("a Nest application runs a decorated handler on a test cluster", async () => {
  class Handlers {
    double(value) {
      return 2 * value;
    }
  }
  ProcessTask("double")(Handlers.prototype, "double", Object.getOwnPropertyDescriptor(Handlers.prototype, "double"));
  const cluster = await testCluster({ members: 1 });
  const imports = [QuorateModule.forRoot({ client: await cluster.connect() })];
  const root = { module: class AppModule {}, imports, providers: [Handlers] };
  const app = await NestFactory.createApplicationContext(root, { logger: false, abortOnError: false });
  expect(await (await app.get(Quorate).tasks.type("double").submit(21)).result()).toBe(42);
  await app.close();
  await cluster.close();
}, 120_000);
