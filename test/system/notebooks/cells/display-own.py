# %%
from IPython.display import HTML, Markdown, display
class Price:
    def __init__(self, amount):
        self.amount = amount
    def _repr_html_(self):
        return f'<b>{self.amount} €</b>'
Price(3)
# %%
handle = display(Markdown('waiting'), display_id=True)
# %%
handle.update(Markdown('done'))
# %%
shell = get_ipython()
shell.display_formatter.formatters['text/plain'].for_type(int, lambda n, p, cycle: p.text(hex(n)))
255
# %%
[10, 11]
# %%
_ + [12], Out[4]
# %%
from IPython.core.magic import register_line_magic
@register_line_magic
def twice(line):
    return line * 2
%twice ab
# %%
%twice cd
# %%
Price(4), Price(5)
# %%
HTML('<i>end</i>')
