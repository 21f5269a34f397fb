"""A Flask application for opentelemetry-instrument. The argument is its port."""

import logging
import random
import sys

from flask import Flask, request
from opentelemetry import trace

app = Flask(__name__)
tracer = trace.get_tracer("shop")


@app.get("/orders/<int:number>")
def order(number: int) -> dict[str, int]:
    for index in range(int(request.args["queries"])):
        attributes = {f"db.query.parameter.{column}": str(random.random()) for column in range(10)}
        with tracer.start_as_current_span("query", attributes=attributes) as span:
            if index == 0:
                span.record_exception(LookupError("out of stock"))
    logging.getLogger("shop").warning("order %d", number)
    return {"id": number}


if __name__ == "__main__":
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    app.run("127.0.0.1", int(sys.argv[1]))
