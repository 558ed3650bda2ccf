"""Secrets of the user. Each process gets them from its agent, and state only names them."""

from __future__ import annotations

import os

# No value of an environment variable holds this character.
MARK = '\0'
# A shorter value, such as "1", is a part of other values by chance.
SHORTEST_INSIDE = 8
SECRETS: dict[str, str] = {}


def take_secrets(secrets: dict[str, str]) -> None:
    """Called before the environment of the start is remembered, so they count as no change."""
    SECRETS.update(secrets)
    os.environ.update(secrets)


def without_secrets(text: str) -> str:
    """The value of a variable with each secret in it replaced by its name between marks."""
    parts = [text]
    for name, value in sorted(SECRETS.items(), key=lambda item: -len(item[1])):
        if len(value) >= SHORTEST_INSIDE:
            # The odd parts are names.
            parts[::2] = [part.replace(value, MARK + name + MARK) for part in parts[::2]]
            parts = MARK.join(parts).split(MARK)
    return MARK.join(parts)


def with_secrets(text: str) -> str | None:
    """The reverse, with the secrets as they are now. None when one of them was removed."""
    parts = text.split(MARK)
    if any(name not in SECRETS for name in parts[1::2]):
        return None
    parts[1::2] = [SECRETS[name] for name in parts[1::2]]
    return ''.join(parts)
