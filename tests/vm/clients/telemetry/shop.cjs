// An Express application with the official SDK and its default settings. The argument is its port.
const { ExpressInstrumentation } = require("@opentelemetry/instrumentation-express");
const { HttpInstrumentation } = require("@opentelemetry/instrumentation-http");
const { NodeSDK } = require("@opentelemetry/sdk-node");
const { trace } = require("@opentelemetry/api");

const sdk = new NodeSDK({ instrumentations: [new HttpInstrumentation(), new ExpressInstrumentation()] });
sdk.start();
process.on("SIGINT", () => sdk.shutdown().then(() => process.exit(0)));

// Only what is loaded after the start of the SDK is instrumented.
const express = require("express");
const app = express();
app.use(express.json());

app.get("/orders/:id", (request, response) => {
  const tracer = trace.getTracer("shop");
  for (let index = 0; index < Number(request.query.queries); index++) {
    const span = tracer.startSpan("query");
    for (let column = 0; column < 10; column++) {
      span.setAttribute(`db.query.parameter.${column}`, String(Math.random()));
    }
    if (index === 0) span.recordException(new Error("out of stock"));
    span.end();
  }
  response.json({ id: request.params.id });
});

app.listen(Number(process.argv[2]), "127.0.0.1");
