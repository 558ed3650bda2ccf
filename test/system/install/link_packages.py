"""link_packages.py TARGET NAME…: stands in for `pip install` on a server without a network.

Links the named packages of this Python, and what they require, into the directory TARGET.
"""

import sys
from importlib.metadata import distribution
from pathlib import Path

from packaging.requirements import Requirement

target = Path(sys.argv[1])
wanted = [Requirement(name) for name in sys.argv[2:]]
# The pretend driver runs no GPU kernels, so the tests' Python lacks Triton.
done = {'triton'}
for requirement in wanted:
    if {requirement.name, str(requirement)} & done:
        continue
    done.add(str(requirement))
    package = distribution(requirement.name)
    for top in {file.parts[0] for file in package.files or []}:
        if not (target / top).exists():
            (target / top).symlink_to(package.locate_file(top))
    for each in map(Requirement, package.requires or []):
        # The libraries that extras name all lie in nvidia/, which is linked as a whole.
        if each.marker is None or each.marker.evaluate({'extra': ''}):
            wanted.append(each)
