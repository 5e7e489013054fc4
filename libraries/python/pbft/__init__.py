"""Write a replicated service for pbftd as one function, `execute(state, call) -> str`, and pass it to `serve`.

`pbft.testing` runs the function without a cluster. The manual is docs/use/programs.md.
"""

from ._calls import Call, Execute
from ._serve import serve
from ._state import Refused, State

__all__ = ["Call", "Execute", "Refused", "State", "serve"]
