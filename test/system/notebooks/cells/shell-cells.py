# %%
%%bash
printf 'one\ntwo\nthree\n' > lines.txt
wc -l < lines.txt
# %%
found = !sort lines.txt
found
# %%
found.grep('t')
# %%
name = 'lines.txt'
!head -1 {name}
# %%
%%bash --out text --err errors
echo "on stdout"; echo "on stderr" >&2
# %%
text, errors
# %%
%env COLOUR=blue
# %%
%%bash
echo $COLOUR
# %%
%%sh
exit 3
# %%
_exit_code
