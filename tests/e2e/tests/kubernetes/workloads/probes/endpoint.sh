#!/bin/bash
# A CGI program whose path, ACTION/ARGUMENT/REST, chooses the response. Redirects lead to REST.
# In ARGUMENT, `pod` stands for the pod's address, and `kubelet` for the kubelet's User-Agent.
IFS=/ read -r _ action argument rest < <(echo "$PATH_INFO")
argument=${argument/pod/$POD_IP}
argument=${argument/kubelet/kube-probe/$VERSION}

status=400
location=
case $action in
    status) status=$argument ;;
    relative) status=$argument location=$SCRIPT_NAME/$rest ;;
    absolute) status=302 location=http://$argument$SCRIPT_NAME/$rest ;;
    hops) if ((argument > 0)); then status=302 location=$((argument - 1)); else status=200; fi ;;
    host) [ "$HTTP_HOST" = "$argument" ] && status=200 ;;
    agent) [ "$HTTP_USER_AGENT" = "$argument" ] && status=200 ;;
esac

printf 'HTTP/1.0 %s Chosen\r\n' "$status"
[ -z "$location" ] || printf 'Location: %s\r\n' "$location"
printf 'Content-Length: 0\r\n\r\n'
