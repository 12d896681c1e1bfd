// The server of asyncua_server.py, built on node-opcua. Its argument is the JSON of `OpcUa.options`.
const fs = require("node:fs");
const ua = require("node-opcua");

const options = JSON.parse(process.argv[2]);
const { DataType, StatusCodes } = ua;

async function createServer() {
  const certificates = new ua.OPCUACertificateManager({ rootFolder: `${options.directory}/pki`, automaticallyAcceptUnknownCertificate: false });
  await certificates.initialize();
  await certificates.trustCertificate(fs.readFileSync(options.trusted));
  const server = new ua.OPCUAServer({
    port: options.port,
    host: "127.0.0.1",
    hostname: "plc.invalid",
    resourcePath: "/plc",
    serverInfo: { applicationUri: "urn:server" },
    certificateFile: options.certificate,
    privateKeyFile: options.key,
    serverCertificateManager: certificates,
    userCertificateManager: new ua.OPCUACertificateManager({ rootFolder: `${options.directory}/users` }),
    securityModes: [options.encrypts ? ua.MessageSecurityMode.SignAndEncrypt : ua.MessageSecurityMode.None],
    allowAnonymous: !options.login,
    userManager: { isValidUser: (user, password) => user === options.login?.[0] && password === options.login?.[1] },
    serverCapabilities: { maxSessions: options.sessions, operationLimits: { maxNodesPerRead: 5 } },
  });
  await server.initialize();
  return server;
}

async function main() {
  const server = await createServer();
  const space = server.engine.addressSpace;
  const namespace = options.namespaces.map((uri) => space.registerNamespace(uri))[options.namespaces.indexOf("urn:plc")];
  const plc = namespace.addObject({ organizedBy: space.rootFolder.objects, browseName: "T", nodeId: "s=T" });
  const named = (name) => ({ componentOf: plc, browseName: name, nodeId: `s=${name}` });
  const set = (node, dataType, value, status) => node.setValueFromSource({ dataType, value }, StatusCodes[status ?? "Good"]);
  const count = (node) => set(node, "Int32", node.readValue().value.value + 1);
  const add = (name, value, dataType = "Double", isWritable = false, status = undefined) => {
    const accessLevel = isWritable ? "CurrentRead | CurrentWrite" : "CurrentRead";
    const node = namespace.addVariable({ ...named(name), dataType, accessLevel, userAccessLevel: accessLevel, minimumSamplingInterval: 0 });
    set(node, dataType, value, status);
    return node;
  };

  const level = namespace.addAnalogDataItem({
    ...named("level"),
    description: "Helium level",
    dataType: "Double",
    engineeringUnitsRange: { low: 0, high: 100 },
    engineeringUnits: ua.standardUnits.kelvin,
  });
  set(level, "Double", 20);
  namespace.addMultiStateDiscrete({ ...named("mode"), enumStrings: ["off", "heat", "cool"], value: 0 });
  const [writes, pulses] = [add("writes", 0, "Int32"), add("pulses", 0, "Int32")];
  add("count", 7, "Int32", true);
  add("flag", false, "Boolean", true);
  add("note", "idle", "String", true);
  add("single", 0, "Float", true);
  add("wide", 0, "UInt64", true);
  add("major", 9.5);
  add("denied", 1);
  add("broken", 9.5, "Double", false, "BadSensorFailure");
  add("undefined", 0, "Double", false, "BadWaitingForInitialData");
  add("doubtful", 4, "Double", false, "UncertainSensorNotAccurate");
  const trace = namespace.addVariable({ ...named("trace"), dataType: "Double", valueRank: 1 });
  trace.setValueFromSource({ dataType: "Double", arrayType: ua.VariantArrayType.Array, value: [1.5, 2.5, 3.5] });

  const method = (name, inputArguments, run) =>
    namespace.addMethod(plc, { browseName: name, nodeId: `s=${name}`, inputArguments }).bindMethod((inputs, _, done) => {
      run(inputs);
      done(null, { statusCode: StatusCodes.Good });
    });
  method("pulse", [], () => count(pulses));
  method("fill", [{ name: "level", dataType: DataType.Double }], ([input]) => set(level, "Double", input.value));
  method("silence", [], () => {
    for (const session of Object.values(server.engine._sessions)) {
      session.publishEngine.subscriptions.forEach((subscription) => subscription.setPublishingMode(false));
    }
  });

  const write = server.engine.write.bind(server.engine);
  server.engine.write = async (context, [item]) => {
    if (item.value.sourceTimestamp || item.value.serverTimestamp) return [StatusCodes.BadWriteNotSupported];
    if (ua.sameNodeId(item.nodeId, level.nodeId)) count(writes);
    return write(context, [item]);
  };
  await server.start();
}

main();
