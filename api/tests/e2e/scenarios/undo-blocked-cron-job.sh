#!/bin/bash
# A CronJob that forbids concurrent runs gets a wrong template, and its Job never ends. Undo and why name that Job, with the command.
. "$(dirname "$0")/undo.sh"

cron_job() {
    kubectl create cronjob backup --image backup --schedule '* * * * *' --dry-run=client -o json | jq --arg os "$1" '
        .spec.concurrencyPolicy = "Forbid"
        | .spec.jobTemplate.spec.template.metadata.annotations["reckon.dev/simulated-seconds"] = "1"
        | .spec.jobTemplate.spec.template.spec.nodeSelector["kubernetes.io/os"] = $os'
}
count_waiting() { count_pods --field-selector spec.nodeName=; }

cron_job linux | kubectl apply -f -
mark
cron_job linx | ops apply -f -
await 1 count_waiting

undo 0
never_says '^Undone'
says 'batch/jobs/default/backup-[0-9]+ still carries the change'
cure=$(printed 'run: ')

said=$(reckon why cronjob/backup) || true
says "$cure"

$cure
await 0 count_waiting
undo 0
says '^Nothing to undo'
