# Functions for `build` and `add-libraries`, which call them in the machine's folder.
# $source is this file's folder, and $cuda a folder with NVIDIA's headers and runtime.

compile() {
  cc -std=gnu23 -O1 -Wall -Wextra -Werror -fPIC -isystem include -isystem "$cuda/include" -Llib "$@"
}

library() {
  compile -shared -o "lib/$1" "-Wl,-soname,$1" "${@:2}"
}

functions() {
  nm --defined-only "$@" | awk '$2 == "T" { sub(/@.*/, "", $3); print $3 }' | sort -u
}

# unsupported OBJECT…: of the functions named on the input, defines those that the objects lack.
unsupported() {
  comm -23 <(sort -u) <(functions "$@") |
    awk 'BEGIN { print "int unsupported_call(const char *);" }
         { print "int " $1 "(void) { return unsupported_call(__func__); }" }' >unsupported.c
  compile -O0 -c unsupported.c
}

# runtime NAME: builds the pretend runtime with the functions of NVIDIA's library of that name.
runtime() {
  compile -c "$source/runtime.c"
  functions -D "$cuda/lib/$1" | unsupported runtime.o
  echo "$1 { global: *; };" >versions
  library "$1" runtime.o unsupported.o -l:libcuda.so.1 -Wl,--version-script=versions \
    "-Wl,-rpath,$PWD/lib"
}
