#!/usr/bin/env bash
# Lints and type-checks the Go, Java and Node.js code. `--write` regenerates node/schism.d.ts.
# `go vet` checks the other Go code where the tests compile it, and `./test lints` covers Python and Rust.
set -euo pipefail
cd "$(dirname "$0")/.."
clients=$PWD
tools=$PWD/../target/client-lints
rm -rf "$tools/sources"
mkdir -p "$tools/sources"

unformatted=$(gofmt -l . ../examples ../tests/programs)
[ -z "$unformatted" ] || { echo "run gofmt -w on: $unformatted" && exit 1; }
javac -J-XX:TieredStopAtLevel=1 -Xlint:all -Werror -d "$tools/classes" java/src/main/java/schism/*.java scaffold/*.java tests/fixtures/*.java

(cd ../examples/frameworks/go && go vet ./...)
mvn --quiet --file ../examples/frameworks/java/pom.xml compile

npm install --prefix "$tools" --silent --no-audit --ignore-scripts typescript@7.1.2 @types/node@26.6.13 eslint@10.17.0 @eslint/js@10.0.1 \
    globals@17.16.0 bee-queue@2.0.0 bullmq@6.9.14 etcd3@1.1.2 ioredis@5.8.2 redis-semaphore@5.8.0 redlock@5.0.0-beta.2 @sesamecare-oss/redlock@1.4.0
PATH=$tools/node_modules/.bin:$PATH
cp -r node "$tools/sources/schism"
cp scaffold/*.js tests/fixtures/*.mjs "$tools/sources"
mkdir "$tools/sources/tests"
cp ../tests/programs/*.js "$tools/sources/tests"
cp ../examples/frameworks/node/*.js "$tools/sources"
for file in ../examples/*/*.js ../systems/libraries/*/*.js ../findings/*/*/*.js; do
    cp "$file" "$tools/sources/$(tr / - <<<"${file#../}")"
done
cd "$tools/sources"
sources=(*.js)
echo 'module.exports = [require("@eslint/js").configs.recommended, { languageOptions: { globals: require("globals").node } }];' >eslint.config.js
eslint .
rm -f schism/schism.d.ts
tsc --allowJs --checkJs --strict --skipLibCheck --module node16 --resolveJsonModule --types node \
    --declaration --emitDeclarationOnly --outDir types schism/schism.js "${sources[@]}"
[ "${1:-}" != --write ] || cp types/schism/schism.d.ts "$clients/node"
diff types/schism/schism.d.ts "$clients/node/schism.d.ts" || { echo "run clients/tests/lint.sh --write" && exit 1; }
