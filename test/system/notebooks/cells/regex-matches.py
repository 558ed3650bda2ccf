# %%
import re
line = 'ERROR 2024 disk full; WARN 2025 disk warm'
pattern = re.compile(r'(?P<level>[A-Z]+) (?P<year>\d+)')
match = pattern.search(line)
match
# %%
match['level'], match.span('year')
# %%
matches = pattern.finditer(line)
next(matches).group()
# %%
next(matches).group()
# %%
pattern.sub(lambda found: found['year'], line)
# %%
every = list(pattern.finditer(line))
[found.groupdict() for found in every]
# %%
every[1].string is line, every[1].re is pattern
