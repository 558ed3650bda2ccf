#!/bin/bash
# An example --provision-command for Amazon EC2; see docs/renting.md. It was tested against a local
# mock of EC2 only, never against AWS.
set -euo pipefail
usage='usage: ec2.sh up HOST, or ec2.sh down HOST'
action=${1:?$usage} host=${2:?$usage}
site=${NBOS_PROVISION_SITE:?set it to a name that no other site in this AWS account has}
read -ra options <<<"${NBOS_PROVISION_AWS_OPTIONS:-}"

ec2() { aws "${options[@]}" --output text ec2 "$@"; }

# An instance's user data replaces the template's ($1, in base64), which often mounts the site's
# files. So both become parts of one message. cloud-init runs their scripts in the order of their names.
user_data() {
  local boundary=nbos-$RANDOM$RANDOM own
  own=$(base64 --decode <<<"$1")
  printf 'Content-Type: multipart/mixed; boundary="%s"\nMIME-Version: 1.0\n\n' "$boundary"
  case ${own,,} in
    '') ;;
    content-type:* | mime-version:*) printf -- '--%s\n%s\n' "$boundary" "$own" ;;
    *) printf -- '--%s\nContent-Type: text/plain; charset=utf-8\nContent-Transfer-Encoding: base64\n\n%s\n' "$boundary" "$1" ;;
  esac
  printf -- '--%s\nContent-Type: text/x-shellscript\n' "$boundary"
  printf 'Content-Disposition: attachment; filename="zz-nbos-join"\n\n'
  printf '#!/bin/bash\nNBOS_INVITATION=%q nbos install --join %q\n' "$NBOS_INVITATION" "$host"
  printf -- '--%s--\n' "$boundary"
}

# Instances are found by their tags, so `down` also finds one that an interrupted `up` has made.
instances=$(ec2 describe-instances --query 'Reservations[].Instances[].InstanceId' --filters \
  "Name=tag:nbos-site,Values=$site" "Name=tag:nbos-host,Values=$host" \
  Name=instance-state-name,Values=pending,running,stopping,stopped)

case $action in
  up)
    [[ -z $instances ]] || { echo "$host exists already: $instances"; exit 0; }
    template=${NBOS_PROVISION_TEMPLATE:?set it to the name of a launch template}
    : "${NBOS_INVITATION:?the gateway needs a site file with an https gateway.url}"
    type=()
    [[ ${NBOS_HOST_TYPE:-default} == default ]] || type=(--instance-type "$NBOS_HOST_TYPE")
    # The invitation goes into a file, because all users of this machine can read a command line.
    script=$(mktemp)
    trap 'rm -f "$script"' EXIT
    own=$(ec2 describe-launch-template-versions --launch-template-name "$template" \
      --versions '$Default' --query 'LaunchTemplateVersions[0].LaunchTemplateData.UserData')
    [[ $own != H4sI* ]] || { echo "the user data of $template must not be compressed" >&2; exit 1; }
    user_data "${own#None}" >"$script"
    ec2 run-instances --count 1 --launch-template "LaunchTemplateName=$template" "${type[@]}" \
      --user-data "file://$script" --query 'Instances[].InstanceId' --tag-specifications \
      "ResourceType=instance,Tags=[{Key=nbos-site,Value=$site},{Key=nbos-host,Value=$host}]"
    ;;
  down)
    for instance in $instances; do
      ec2 terminate-instances --instance-ids "$instance" --query 'TerminatingInstances[].InstanceId'
    done
    ;;
  *) echo "$usage" >&2; exit 2 ;;
esac
