"""Identifies the program's code, so that operators can compare their copies."""

import hashlib
import sys
from pathlib import Path


def build_digest() -> str:
    """Returns a digest of the main script, and of the modules that it has imported from its own folder and below.

    Installed packages and this library are left out, so the digest is the same on every machine.
    """
    script = getattr(sys.modules["__main__"], "__file__", None)
    folder = Path(script).resolve().parent if script else Path.cwd()
    library = Path(__file__).resolve().parent
    prefixes = [Path(prefix).resolve() for prefix in (sys.prefix, sys.base_prefix)]
    installed = [prefix for prefix in prefixes if prefix.is_relative_to(folder)]
    names = (getattr(module, "__file__", None) for module in list(sys.modules.values()))
    digest = hashlib.sha256()
    for file in sorted({Path(name).resolve() for name in names if isinstance(name, str)}):
        is_own = file.is_relative_to(folder) and not any(file.is_relative_to(other) for other in (library, *installed))
        if is_own and file.is_file():
            # Git changes the ends of lines on some systems.
            digest.update(hashlib.sha256(file.read_bytes().replace(b"\r\n", b"\n")).digest())
    return digest.hexdigest()[:32]
