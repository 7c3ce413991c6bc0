#!/usr/bin/env bash
# Prepares a Windows Python for the tests in this folder: tests/wine/install.sh FOLDER
# Afterwards, set ROTA_DEV_WINDOWS_PYTHON to that folder.
#
# It needs micromamba, uv, and Debian's binutils-mingw-w64-x86-64. The tests need Debian's wine and wine64.
set -euo pipefail
folder=$(realpath "$1")
cd "$(dirname "$0")/../.."

# This is the newest Windows build that CI can install. translation.py adapts Rota to it.
micromamba create --quiet --yes --prefix "$folder" --platform win-64 --override-channels --channel conda-forge python=3.14
install=(uv pip install --quiet --python-platform windows --target "$folder/Lib/site-packages" --constraints constraints.txt)
"${install[@]}" --python-version 3.14 --requirements pyproject.toml --extra celery --extra media \
    pytest pytest-asyncio pytest-timeout django sqlalchemy typing-extensions 'psycopg[binary]'
# Rota is installed for its entry points. The tests put the checkout's code before it.
"${install[@]}" --python-version 3.15 --no-deps .

# With this module, `platform` calls a function that Wine 8 lacks.
rm "$folder/DLLs/_wmi.pyd"
# Extensions that are written in Rust need this library, which Wine 8 lacks too. An older function does the same.
printf '%s\n' 'LIBRARY bcryptprimitives.dll' EXPORTS 'ProcessPrng=advapi32.SystemFunction036' >"$folder/forward.def"
x86_64-w64-mingw32-ld --shared --entry 0 --output "$folder/bcryptprimitives.dll" "$folder/forward.def"
