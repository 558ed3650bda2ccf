# loaded: spacy spacy.lang.en nltk nltk.lm sentencepiece faiss
# runs: nightly
import numpy as np

# case: spaCy pipeline and documents
# classes: spacy.Language spacy.tokens.Doc spacy.matcher.Matcher spacy.pipeline.EntityRuler
# classes: spacy.vocab.Vocab
import spacy
nlp = spacy.blank('en')
ruler, vocab = nlp.add_pipe('entity_ruler'), nlp.vocab
matcher = spacy.matcher.Matcher(vocab)
# %%
ruler.add_patterns([{'label': 'ANIMAL', 'pattern': 'fox'}])
matcher.add('COLOR', [[{'LOWER': 'red'}]])
doc = nlp('The red fox')
# %%
print(doc.ents, nlp('A fox').ents, [(vocab.strings[key], at) for key, at, _ in matcher(doc)])

# case: spaCy span
# classes: spacy.tokens.Span
# pins: span:
import spacy
doc = spacy.blank('en')('The red fox')
span = doc[1:]
# %%
span.label_ = 'ANIMAL'
# %%
print(span.text, span.label_)

# case: spaCy extension attribute
# libraries: spacy
import spacy
spacy.tokens.Doc.set_extension('score', default=0)
doc = spacy.blank('en')('The red fox')
# %%
doc._.score = 2
# %%
print(doc._.score)

# case: NLTK counts and models
# classes: nltk.FreqDist nltk.ConditionalFreqDist nltk.Tree nltk.PorterStemmer
# classes: nltk.NaiveBayesClassifier nltk.lm.MLE
import nltk, nltk.lm
stemmer, words = nltk.PorterStemmer(), 'red foxes and red hens'.split()
counts, following = nltk.FreqDist(words), nltk.ConditionalFreqDist(nltk.bigrams(words))
tree, model = nltk.Tree.fromstring('(S (N fox))'), nltk.lm.MLE(2)
classifier = nltk.NaiveBayesClassifier.train([({'a': 1}, 'yes'), ({'a': 0}, 'no')])
# %%
counts.update(['red']), tree.append(nltk.Tree('V', ['runs']))
following['red']['hens'] += 1
model.fit([nltk.bigrams(words)], words)
# %%
print(counts.N(), following['red'].max(), tree, model.score('hens', ['red']), classifier.classify({'a': 1}))
print([stemmer.stem(word) for word in ('running', 'foxes')])

# case: NLTK tokenizer
# classes: nltk.RegexpTokenizer
import nltk
split = nltk.RegexpTokenizer(r'\w+')
# %%
print(split.tokenize('red foxes'))
# %%
print(split.tokenize('running foxes'))

# case: SentencePiece model
# classes: sentencepiece.SentencePieceProcessor
import sentencepiece as spm
spm.SentencePieceTrainer.train(sentence_iterator=iter(['red fox', 'red hen']), model_prefix='m', vocab_size=12,
                               model_type='char', minloglevel=2)
pieces = spm.SentencePieceProcessor(model_file='m.model', add_bos=True)
# %%
ids = pieces.encode('fox')
# %%
print(pieces.decode(ids), pieces.encode('hen'))

# case: vector indexes
# classes: faiss.IndexFlatL2 faiss.IndexIVFFlat faiss.IndexHNSWFlat faiss.IndexIDMap
import faiss
x = np.random.default_rng(0).random((80, 4), 'float32')
flat, graph = faiss.IndexFlatL2(4), faiss.IndexHNSWFlat(4, 4)
lists, named = faiss.index_factory(4, 'IVF2,Flat'), faiss.IndexIDMap(faiss.IndexFlatIP(4))
lists.train(x)
# %%
flat.add(x), graph.add(x), lists.add(x), named.add_with_ids(x, np.arange(80) + 100)
lists.nprobe, graph.hnsw.efSearch = 2, 30
# %%
flat.add(x[:1] + 0.01)
print([each.search(x[:1], 3)[1] for each in (flat, graph, lists, named)], lists.nprobe, graph.hnsw.efSearch)
