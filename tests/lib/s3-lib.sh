# SeaweedFS as an S3 server on loopback. Source it after setup.sh, and after libraries that unset the variables of AWS.
# It skips the test if the server or rclone is missing. The test's clean_up must kill $server.
#
#   WEED    the program (default: weed); micromamba create -p DIR -c conda-forge seaweedfs
#   $port   that of S3; $port + 8 is free for a proxy
# shellcheck shell=bash disable=SC2154,SC2034
weed=$(command -v "${WEED:-weed}")
if [ -z "$weed" ] || ! command -v rclone >/dev/null; then
    echo 'SKIP: no rclone, or no S3 server: put weed of SeaweedFS into PATH, or set WEED'
    exit 77
fi
server='' port=$(free_ports 9)
export AWS_ACCESS_KEY_ID=tester AWS_SECRET_ACCESS_KEY=hidden-word AWS_ENDPOINT_URL=http://127.0.0.1:$port AWS_EC2_METADATA_DISABLED=true

# Sets $server. The access key "tester" is an administrator's, and "writer" is not.
start_s3() {
    mkdir "$tmp/s3"
    jq -n '{identities: [["tester", "Admin"], ["writer"]] | map({name: .[0], actions: (.[1:] + ["Read", "Write", "List"]),
      credentials: [{accessKey: .[0], secretKey: "hidden-word"}]})}' >"$tmp/s3.json"
    "$weed" -logtostderr server -dir "$tmp/s3" -ip 127.0.0.1 -ip.bind 127.0.0.1 -master.telemetry=false -master.peers none \
        -master.volumeSizeLimitMB 256 -volume.max 30 -s3 -s3.config "$tmp/s3.json" -s3.port.iceberg 0 \
        -s3.port "$port" -s3.port.grpc $((port + 1)) -master.port $((port + 2)) -master.port.grpc $((port + 3)) \
        -volume.port $((port + 4)) -volume.port.grpc $((port + 5)) -filer.port $((port + 6)) -filer.port.grpc $((port + 7)) \
        -s3.localSocket "$tmp/s3.sock" -filer.localSocket "$tmp/filer.sock" >"$tmp/s3.log" 2>&1 &
    server=$!
    until_does curl -s --noproxy '*' "$AWS_ENDPOINT_URL"
}

# put PATH [OPTION OF CURL]...: a signed request, such as for a new bucket
put() {
    curl -sf --noproxy '*' --aws-sigv4 aws:amz:us-east-1:s3 -u tester:hidden-word -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' \
        -X PUT "$AWS_ENDPOINT_URL/$1" "${@:2}"
}
