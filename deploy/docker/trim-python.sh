#!/bin/bash
# Removes from conda-forge's Python what a node does not need, and makes it follow the system's CAs, terminals and zones.
#
#   trim-python.sh PREFIX
set -euo pipefail
cd "$1"
python=$(readlink -f bin/python3)
library=lib/${python##*/}

rm -r "$library"/{config-*,ensurepip,idlelib,pydoc_data,site-packages/*,test,tkinter,turtle.py,turtledemo} \
  "$library"/lib-dynload/{_ctypes_test,_test,_tkinter,_xx,xx}*
find . -name __pycache__ -prune -exec rm -r {} +
find bin -mindepth 1 ! -name python3 ! -name "${python##*/}" -delete
find . -mindepth 1 -maxdepth 1 ! -name bin ! -name lib ! -name conda-meta -exec rm -r {} +

# Of the shared libraries, those stay that the interpreter and its modules load.
ldd "$python" "$library"/lib-dynload/*.so | awk '$2 == "=>" { print $3 }' | sort -u >loaded
xargs realpath --no-symlinks <loaded >needed
xargs realpath <loaded >>needed
find "$PWD/lib" -mindepth 1 -maxdepth 1 ! -name "${python##*/}" | grep -vxFf needed | xargs rm -r
rm loaded needed
find "$python" lib -type f \( -path "$python" -o -name '*.so*' \) -exec strip --strip-unneeded {} +

# Scanners and bills of materials read the records of the packages. Those that still have a file keep a short one, and
# their licence.
"$python" -B - <<'END'
import json
import shutil
from pathlib import Path

for file in Path("conda-meta").glob("*.json"):
    record = json.loads(file.read_text())
    if files := [each for each in record["files"] if Path(each).exists()]:
        if (licences := Path(record["extracted_package_dir"], "info/licenses")).exists():  # SQLite needs none
            shutil.copytree(licences, Path("share/licenses", record["name"]))
        kept = {key: record[key] for key in ("name", "version", "build", "build_number", "subdir", "license")}
        file.write_text(json.dumps(kept | {"channel": "conda-forge", "files": files}))
    else:
        file.unlink()
END
rm conda-meta/history

mkdir ssl
ln -s /etc/ssl/certs/ca-certificates.crt ssl/cert.pem
ln -s /etc/ssl/certs /etc/ssl/openssl.cnf ssl/
ln -s /usr/share/zoneinfo share/
mkdir share/terminfo
for folder in /lib/terminfo/?; do
  ln -s "$folder" "share/terminfo/$(printf %x "'${folder##*/}")" # this ncurses looks for xterm in 78, not in x
done

"$python" -m compileall -q -j 0 "$PWD/$library"
# The packages let the group root write, and OpenShift runs every container in that group.
chmod -R go-w,a+rX .
