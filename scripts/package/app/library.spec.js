const { test } = require("@jest/globals");
const useLibrary = require("./library.cjs");

const entries = {
  quorate: require("quorate"),
  core: require("quorate/core"),
  codec: require("quorate/codec"),
  testing: require("quorate/testing"),
};

test("the library works with jest's default configuration", () => useLibrary(entries), 120_000);
