# %%
x = 41
x + 1
# %%
_ + 1
# %%
Out, In[1], _i
# %%
%history -n 1-2
# %%
%who_ls
# %%
%macro again 1
again
# %%
x = 1
exec(In[1])
x
# %%
%whos
# %%
%reset_selective -f x
'x' in globals(), _3 is not None
# %%
__name__, _oh[2]
