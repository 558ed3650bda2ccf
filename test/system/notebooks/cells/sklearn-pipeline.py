# %%
import sklearn
from sklearn.datasets import make_classification
from sklearn.ensemble import RandomForestClassifier
from sklearn.linear_model import LogisticRegression
from sklearn.model_selection import GridSearchCV, train_test_split
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import StandardScaler
sklearn.set_config(display='text')
# %%
X, y = make_classification(300, 8, random_state=1)
X_train, X_test, y_train, y_test = train_test_split(X, y, random_state=1)
# %%
model = make_pipeline(StandardScaler(), LogisticRegression(C=0.5))
model.fit(X_train, y_train)
# %%
model.score(X_test, y_test)
# %%
search = GridSearchCV(model, {'logisticregression__C': [0.01, 0.1, 1]}, cv=3).fit(X_train, y_train)
search.best_params_, round(search.best_score_, 3)
# %%
forest = RandomForestClassifier(20, random_state=0, n_jobs=2).fit(X_train, y_train)
forest.feature_importances_.argsort()
# %%
model.predict_proba(X_test[:2]).round(3)
# %%
LogisticRegression().predict(X_test)
