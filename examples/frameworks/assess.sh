#!/usr/bin/env bash
# Builds one of these services, and assesses it.
#
#     ./assess.sh NAME [OPTIONS OF schism assess]    with the framework's default settings
#     FIXED=1 ./assess.sh NAME                       with the changes that remove its risks
#
# NAME is celery, dramatiq, rq, taskiq, bullmq, bee-queue, river, jobrunr, etcd-election or curator.
set -euo pipefail
name=${1:?name a service, such as celery}
shift
fixed=${FIXED:+FIXED=$FIXED }

# The same classes, with each main class. A report calls a service by the name of its JAR.
build_jars() {
    mvn --quiet compile dependency:copy-dependencies
    (cd target && echo 'Class-Path: .' && printf '  %s\n' dependency/*.jar) >target/manifest
    jar --create --file target/jobrunr.jar --manifest target/manifest --main-class WithJobRunr -C target/classes .
    jar --create --file target/curator.jar --manifest target/manifest --main-class WithCurator -C target/classes .
}

case $name in
    celery | dramatiq | rq | taskiq)
        cd "$(dirname "$0")/python"
        [ -e .venv ] || { python3 -m venv .venv && .venv/bin/pip install --quiet --requirement requirements.txt; }
        ;;
    bullmq | bee-queue)
        cd "$(dirname "$0")/node"
        [ -e node_modules ] || npm install --silent --ignore-scripts
        ;;
    river | etcd-election)
        cd "$(dirname "$0")/go"
        [ -e bin ] || go build -o bin/ ./...
        ;;
    jobrunr | curator)
        cd "$(dirname "$0")/java"
        [ -e "target/$name.jar" ] || build_jars
        ;;
    *)
        echo "there is no service $name; the top of $0 lists them" >&2
        exit 2
        ;;
esac

java="java -XX:TieredStopAtLevel=1 -jar target/$name.jar"
# Without its append-only file, Redis itself would lose jobs in a crash.
on_redis=(redis --system-param appendonly=yes --mock PROVIDER_URL)
python_load="${fixed}.venv/bin/python with_$name.py"
case $name in
    celery) service=("${on_redis[@]}" --load "$python_load" --app "${fixed}.venv/bin/celery -A with_celery worker") ;;
    dramatiq) service=("${on_redis[@]}" --load "$python_load" --app "${fixed}.venv/bin/dramatiq with_dramatiq") ;;
    rq) service=("${on_redis[@]}" --load "$python_load" --app "${fixed}.venv/bin/rq worker --config orders --url \$REDIS_URL${FIXED:+ --job-monitoring-interval 5 --maintenance-interval 10}") ;;
    taskiq) service=("${on_redis[@]}" --load "$python_load" --app "${fixed}.venv/bin/taskiq worker with_taskiq:broker") ;;
    bullmq | bee-queue) service=("${on_redis[@]}" --load "${fixed}node $name.js load" --app "${fixed}node $name.js") ;;
    river) service=(postgres --mock PROVIDER_URL --setup 'bin/river migrate' --load 'bin/river load' --app "${fixed}bin/river") ;;
    jobrunr) service=(postgres --mock PROVIDER_URL --setup "$java migrate" --load "$java load" --app "$fixed$java") ;;
    etcd-election) service=(etcd --leads 'became leader' --app "${fixed}bin/etcd-election") ;;
    curator) service=(zookeeper --leads 'became leader' --app "$fixed$java") ;;
esac
exec schism assess "${service[@]}" "$@"
