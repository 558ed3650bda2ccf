"""How each kind of object is taken apart. `wire` puts it together again."""
