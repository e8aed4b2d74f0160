"""The process behind `container.Program`. It reads Python code as lines of JSON, and prints each value as a line of JSON."""

import ast
import json
import sys
from pathlib import Path

CLIENT = Path(__file__).parents[1] / "node/cuda_client.py"


def evaluate(code: str, names: dict[str, object]) -> object:
    """Returns the value of the last statement if that is an expression."""
    statements = ast.parse(code).body
    last = statements.pop() if statements and isinstance(statements[-1], ast.Expr) else None
    exec(compile(ast.Module(statements, []), "scenario", "exec"), names)
    return None if last is None else eval(ast.unparse(last), names)


if __name__ == "__main__":
    _names: dict[str, object] = {"__name__": "cuda_client"}
    exec(compile(CLIENT.read_text(), CLIENT, "exec"), _names)
    for _line in sys.stdin:
        print(json.dumps(evaluate(json.loads(_line), _names)), flush=True)
