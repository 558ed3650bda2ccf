"""Checks that a variable which another process has loaded matches the original."""
