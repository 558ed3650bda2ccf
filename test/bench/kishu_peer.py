"""Runs the cells of its JSON argument under Kishu, and undoes the last. Prints `{ms, bytes}`."""

import json
import os
import sys
import tempfile
import time
from pathlib import Path

import nbformat
from jupyter_client.manager import start_new_kernel

job = json.loads(sys.argv[1])
with tempfile.TemporaryDirectory() as folder:
    path = os.path.join(folder, 'peer.ipynb')
    nbformat.write(nbformat.v4.new_notebook(), path)
    # In test mode Kishu does not wait for a browser to save the notebook.
    os.environ.update(HOME=folder, TEST_NOTEBOOK_PATH=path, ENV_KISHU_TEST_MODE='1')
    manager, client = start_new_kernel(cwd=folder)

    def run(code, **options):
        reply = client.execute_interactive(code, output_hook=lambda _: None, **options)['content']
        assert reply['status'] == 'ok', reply
        return reply

    try:
        run('from kishu import init_kishu; init_kishu()')
        for code in job['cells']:
            run(code)
        head = run('', silent=True, user_expressions={'id': '_kishu._kishu_graph.head()'})
        run(job['mistake'])
        size = sum(file.stat().st_size for file in Path(folder).rglob('*') if file.is_file())
        start = time.perf_counter()
        run(f'_kishu.checkout({head["user_expressions"]["id"]["data"]["text/plain"]})', silent=True)
        run(job['check'], silent=True)
        print(json.dumps({'ms': (time.perf_counter() - start) * 1000, 'bytes': size}))
    finally:
        manager.shutdown_kernel(now=True)
