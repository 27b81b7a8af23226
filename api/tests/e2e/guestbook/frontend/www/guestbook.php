#!/bin/sh
# The guestbook's HTTP interface as a CGI script: ?cmd=set&key=K&value=V writes to the primary, and ?cmd=get&key=K reads from a replica.

parameter() { httpd -d "$(echo "$QUERY_STRING" | tr '&' '\n' | sed -n "s/^$1=//p")"; }
respond() {
    printf 'Status: %s\r\nContent-Type: application/json\r\nX-Pod: %s\r\n\r\n%s' "$1" "$(hostname)" "$2"
    exit
}

if [ "$(parameter cmd)" = set ]; then
    reply=$(redis-cli -e -h redis-master set "$(parameter key)" "$(parameter value)" 2>&1) || respond '502 Bad Gateway' "$reply"
    respond '200 OK' '{"message": "Updated"}'
fi
reply=$(redis-cli -e -h redis-replica get "$(parameter key)" 2>&1) || respond '502 Bad Gateway' "$reply"
respond '200 OK' "{\"data\": \"$reply\"}"
