# Sourced by the fetch scripts that use Node.js. They do not install it, because Debian's is too old.

require_node() {
    local version
    version=$(node --version 2>/dev/null) || version=none
    [[ $version =~ ^v([0-9]+) ]] && ((BASH_REMATCH[1] >= 26)) ||
        die "needs Node.js 26 or newer on PATH, and found $version."
    command -v npm >/dev/null || die 'needs npm, which is not on PATH.'
}
