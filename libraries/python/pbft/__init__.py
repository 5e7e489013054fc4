"""Write a replicated service for pbftd as one function, `execute(state, call) -> str`, and pass it to `serve`.

`pbft.testing` runs the function without a cluster, and `pbft.client` calls it through a gateway. The manual is docs/use/programs.md.
"""

from ._call import Call
from ._calls import Execute
from ._serve import serve
from ._state import Failed, Refused, State

__all__ = ["Call", "Execute", "Failed", "Refused", "State", "serve"]
