import importlib, os, sys
def module(text):
    with open('helper.py', 'w') as file: file.write(text)
    sys.path.insert(0, os.getcwd())
    return importlib.import_module('helper')

# case: NetworkX graph or Gymnasium environment held in your own module
# libraries: networkx gymnasium
# loaded: networkx gymnasium
helper = module('''import gymnasium, networkx
graph, env = networkx.Graph(), gymnasium.make('CartPole-v1')''')
helper.env.reset(seed=0);
# %%
helper.graph.add_edge(1, 2)
helper.env.step(0);
# %%
print(helper.graph.edges, helper.env.step(1)[0])

# case: FAISS index held in your own module
# libraries: faiss
# runs: nightly
# loaded: faiss
helper = module('''import faiss, numpy as np
index, texts = faiss.IndexFlatL2(2), []
def remember(text, vector): texts.append(text); index.add(np.float32([vector]))
def recall(vector): return texts[index.search(np.float32([vector]), 1)[1][0, 0]]''')
# %%
for at, text in enumerate(['cats', 'dogs', 'taxes']):
    helper.remember(text, [at, at])
# %%
print(helper.recall([0, 0]), helper.index.ntotal)
