# loaded: pandas seaborn seaborn.objects plotly.express statsmodels.api statsmodels.formula.api xarray
# loaded: matplotlib.backends.backend_agg
# runs: nightly
import hashlib
import numpy as np, pandas as pd
frame = pd.DataFrame({'x': np.arange(12.0), 'y': np.random.default_rng(0).normal(size=12), 'k': ['a', 'b'] * 6})
def pixels(figure):
    figure.canvas.draw()
    return hashlib.sha256(figure.canvas.buffer_rgba()).hexdigest()

# case: seaborn grids and theme
# classes: seaborn.FacetGrid seaborn.JointGrid seaborn.objects.Plot
import seaborn as sns, seaborn.objects as so
sns.set_theme(style='darkgrid', palette='pastel')
grid, joint = sns.FacetGrid(frame, col='k', height=1.5), sns.JointGrid(frame, x='x', y='y', height=2)
plot = so.Plot(frame, x='x', y='y')
# %%
grid.map(sns.scatterplot, 'x', 'y'), joint.plot_joint(sns.lineplot)
plot = plot.add(so.Dot())
# %%
grid.set_titles('{col_name}')
plot.save('a.png', dpi=20)
print(pixels(grid.figure), pixels(joint.figure), sns.color_palette()[0], hashlib.sha256(open('a.png', 'rb').read()).hexdigest())

# case: Plotly figure
# classes: plotly.graph_objects.Figure plotly.graph_objects.Bar
import plotly.express as px, plotly.graph_objects as go
figure, bar = px.scatter(frame, 'x', 'y'), go.Bar(y=[1, 2])
# %%
bar.name = 'count'
figure.add_trace(bar).update_layout(title='run');
# %%
figure.data[0].marker.size = 3
print(figure.layout.title.text, [(each.name, each.type) for each in figure.data], figure.data[0].marker, figure.data[0].y)

# case: Plotly trace of a figure
# classes: plotly.graph_objects.Scatter
import plotly.graph_objects as go, plotly.io as pio
pio.templates.default = 'plotly_dark'
figure = go.Figure(go.Scatter(y=[1, 2]))
trace = figure.data[0]
# %%
trace.name = 'loss'
# %%
print(figure.data[0].name, pio.templates.default)

# case: regressions and time series
# classes: statsmodels.api.OLS statsmodels.api.GLM statsmodels.tsa.arima.model.ARIMA
# classes: statsmodels.regression.linear_model.RegressionResultsWrapper
import statsmodels.api as sm, statsmodels.formula.api as smf
model, general = smf.ols('y ~ np.log1p(x) + C(k)', frame), sm.GLM(frame.y, frame.x)
series = sm.tsa.ARIMA(frame.y, order=(1, 0, 0))
# %%
result, fitted = model.fit(), series.fit()
# %%
print(result.predict(frame[:2]), result.bse, general.fit().params, fitted.forecast(2))

# case: formula whose frame changes after the fit
# classes: statsmodels.regression.linear_model.RegressionResultsWrapper
import statsmodels.formula.api as smf
def halved(values): return values / 2
fit = smf.ols('y ~ center(x) + halved(np.sqrt(x)) + C(k, Sum)', frame).fit()
# %%
frame['x'], frame['k'] = frame.x * 100, 'c'
# %%
print(fit.predict(pd.DataFrame({'x': [3.0], 'k': ['b']})), fit.t_test('center(x) = 0').tvalue)

# case: labelled arrays
# classes: xarray.DataArray xarray.Dataset xarray.DataTree
import xarray as xr
array = xr.DataArray(np.arange(6.0).reshape(2, 3), {'t': pd.date_range('2024', periods=2), 'x': [1, 2, 3]})
data = xr.Dataset({'a': array}, attrs={'unit': 'm'})
tree = xr.DataTree.from_dict({'/raw': data})
xr.set_options(display_width=50);
# %%
array.loc[:, 2] = 9
data['b'] = data.a * 2
# %%
array[0, 0] = 4
print(data.mean('t'), tree['raw'].a.values)

# case: charts of Altair
# classes: altair.Chart altair.VConcatChart altair.Parameter
import altair as alt, json
chart = alt.Chart(frame)
bars = chart.mark_bar().encode(alt.Y('k').title('kind'), x='average(y)')
# %%
brush = alt.selection_interval()
points = chart.mark_point().encode(x='x', y='y', color=alt.when(brush).then('k').otherwise(alt.value('gray')))
# %%
both = points.add_params(brush) & bars.transform_filter(brush)
both.save('chart.json')
# %%
print(bars.interactive().to_json(), both.to_dict() == json.load(open('chart.json')))
