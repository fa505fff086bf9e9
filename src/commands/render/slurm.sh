#!/bin/sh
# A night of the @KIND@ @NAME@ on Slurm, in @SHARDS@ shards.
#
# Start it on a machine that submits jobs, in a folder that all nodes see:
#
#     sh @FILE@
#
# It waits for the night and ends with the exit code of `schism merge`. SCHISM names the program if it
# is not on PATH, RESULTS the folder of the results, SBATCH_PARTITION and the like where it runs.
set -u
schism=${SCHISM:-schism}
suite=@SUITE@

case ${1:-night} in
night)
    # What Slurm refuses is no verdict: 4, not 1.
    mkdir -p "${RESULTS:-results}" || exit 4
    results=$(cd "${RESULTS:-results}" && pwd) || exit 4
    shards=$(mktemp -d "$results/.shards-XXXXXX") || exit 4
    # Each shard has a machine for itself: what else runs there would be felt by what is tested.
    job=$(sbatch --parsable --job-name=@JOB@ --array=1-@SHARDS@ --exclusive --requeue \
        --open-mode=append --output="$shards/%a.log" "$0" shard "$shards") || exit 4
    sbatch --wait --quiet --job-name=@JOB@-merge --dependency="afterany:${job%%;*}" \
        --output="$shards/merge.log" "$0" merge "$shards" "$results"
    cat "$shards/merge.log"
    code=$(cat "$shards/exit") || code=4
    # What is missing is told by the logs of the shards.
    [ "$code" = 4 ] || rm -r "$shards"
    exit "$code"
    ;;
shard)
    code=0
    "$schism" @COMMAND@ "$suite"@OPTIONS@ --shard "$SLURM_ARRAY_TASK_ID/@SHARDS@" --run-id "${2##*-}" --results "$2" || code=$?
    # Only what broke is run again, twice at most: a violation stays one.
    if [ "$code" = 4 ] && [ "${SLURM_RESTART_COUNT:-0}" -lt 2 ]; then
        scontrol requeue "${SLURM_ARRAY_JOB_ID}_$SLURM_ARRAY_TASK_ID"
        # Slurm ends this one.
        sleep 60
    fi
    exit "$code"
    ;;
merge)
    code=0
    "$schism" merge "$2" --run-id "${2##*-}" --results "$3" || code=$?
    echo "$code" >"$2/exit"
    ;;
esac
