#!/bin/bash
# An upgrade renames a setting and has a wrong node selector, so that neither of its writes can be undone alone. `why` advises the whole.
. "$(dirname "$0")/helm.sh"

deploy app application app:1 url linux
await app:1 serving
deploy app application app:2 address windows
await '' serving
await 1 count_pods --field-selector spec.nodeName=

run 0 why deployment/app
follow_advice 0 --yes
await 'app:1 {"url":"x"} app:1 1' application_state
