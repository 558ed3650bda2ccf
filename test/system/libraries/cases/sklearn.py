# loaded: pandas sklearn.ensemble sklearn.neural_network sklearn.cluster sklearn.compose
# loaded: sklearn.feature_extraction.text sklearn.impute sklearn.naive_bayes sklearn.mixture
import numpy as np
from sklearn import (cluster, compose, decomposition, ensemble, impute, linear_model, mixture,
                     model_selection, naive_bayes, neighbors, neural_network, pipeline,
                     preprocessing, svm, tree)
x = np.random.default_rng(0).normal(size=(40, 4))
y = (x[:, 0] + x[:, 1] > 0).astype(int)

# case: pipeline in a grid search
# classes: sklearn.pipeline.Pipeline sklearn.preprocessing.StandardScaler sklearn.decomposition.PCA
# classes: sklearn.linear_model.LogisticRegression sklearn.model_selection.GridSearchCV
# classes: sklearn.model_selection.KFold
scaler, pca = preprocessing.StandardScaler(), decomposition.PCA(2)
model, folds = linear_model.LogisticRegression(), model_selection.KFold(2, shuffle=True, random_state=0)
steps = pipeline.Pipeline([('scale', scaler), ('pca', pca), ('model', model)])
search = model_selection.GridSearchCV(steps, {'model__C': [0.1, 1]}, cv=folds)
# %%
steps.fit(x, y), search.fit(x, y)
model.intercept_ += 1
# %%
print(scaler.mean_, pca.components_, steps.predict_proba(x[:2]), search.best_params_, search.score(x, y))

# case: training that continues
# classes: sklearn.ensemble.RandomForestClassifier sklearn.linear_model.SGDClassifier
# classes: sklearn.neural_network.MLPClassifier sklearn.cluster.MiniBatchKMeans
np.random.seed(0)
forest = ensemble.RandomForestClassifier(2, warm_start=True).fit(x, y)
sgd = linear_model.SGDClassifier().partial_fit(x, y, classes=[0, 1])
mlp = neural_network.MLPClassifier((3,)).partial_fit(x, y, classes=[0, 1])
means = cluster.MiniBatchKMeans(2).partial_fit(x)
# %%
forest.set_params(n_estimators=4).fit(x, y)
_ = [each.partial_fit(x, y) for each in (sgd, mlp, means)]
# %%
_ = [each.partial_fit(x, y) for each in (sgd, mlp, means)]
print(forest.predict_proba(x[:4]), sgd.coef_, mlp.coefs_, means.cluster_centers_)

# case: estimators
# runs: nightly
# classes: sklearn.svm.SVC sklearn.tree.DecisionTreeClassifier sklearn.neighbors.KNeighborsClassifier
# classes: sklearn.ensemble.GradientBoostingClassifier sklearn.ensemble.HistGradientBoostingClassifier
# classes: sklearn.naive_bayes.GaussianNB sklearn.linear_model.Ridge sklearn.cluster.KMeans
# classes: sklearn.mixture.GaussianMixture sklearn.ensemble.IsolationForest
np.random.seed(0)
a, b, c = svm.SVC(), tree.DecisionTreeClassifier(), neighbors.KNeighborsClassifier()
d, e = ensemble.GradientBoostingClassifier(n_estimators=3), ensemble.HistGradientBoostingClassifier(max_iter=3)
f, g, h = naive_bayes.GaussianNB(), linear_model.Ridge(), cluster.KMeans(2)
i, j = mixture.GaussianMixture(2), ensemble.IsolationForest(n_estimators=3)
# %%
for each in (a, b, c, d, e, f, g, h, i, j):
    each.fit(x, y)
# %%
print([each.predict(x[:8] + 0.5) for each in (a, b, c, d, e, f, g, h, i, j)])

# case: encoders and transformers
# runs: nightly
# classes: sklearn.compose.ColumnTransformer sklearn.preprocessing.OneHotEncoder
# classes: sklearn.preprocessing.LabelEncoder sklearn.preprocessing.FunctionTransformer
# classes: sklearn.impute.SimpleImputer sklearn.feature_extraction.text.TfidfVectorizer
import pandas as pd, sklearn
from sklearn.feature_extraction.text import TfidfVectorizer
sklearn.set_config(transform_output='pandas')
frame = pd.DataFrame({'kind': ['a', 'b', 'a'], 'x': [1, None, 3], 'z': [1, 2, 3]})
hot, fill = preprocessing.OneHotEncoder(sparse_output=False), impute.SimpleImputer()
twice = preprocessing.FunctionTransformer(lambda values: values * 2)
columns = compose.ColumnTransformer([('k', hot, ['kind']), ('x', fill, ['x']), ('z', twice, ['z'])])
labels, words = preprocessing.LabelEncoder(), TfidfVectorizer()
# %%
_ = columns.fit(frame), labels.fit(frame.kind), words.fit(['red fox', 'red hen'])
# %%
print(columns.transform(frame), labels.transform(['b']), words.transform(['red hen']).toarray())

# case: bundled data set
# classes: sklearn.utils.Bunch
from sklearn.datasets import load_iris
iris = load_iris()
# %%
iris.data[0] = 0
iris.note = 'changed'
# %%
print(iris['data'].sum(), iris['note'], iris.target_names)

# case: counter that gives each HTML diagram of an estimator a unique id
# libraries: sklearn
import re
def number(): return re.search(r'sk-container-id-\d+', svm.SVC()._repr_html_())[0]
first = number()
# %%
print(first, number())
# %%
print(number())
