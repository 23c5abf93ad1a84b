# Sourced in the repository's root: puts Kafka and a Python with its client under target/kafka.

tools=$PWD/target/kafka
command -v mvn >/dev/null || { echo "Maven is not installed: apt install maven" >&2; exit 1; }

# jars NAME OPTION GROUP:ARTIFACT:VERSION...: puts these jars into $tools/NAME, unless that is there.
jars() {
    [ ! -d "$tools/$1" ] || return 0
    local project=$tools/$1.maven
    mkdir -p "$project"
    {
        echo '<project><modelVersion>4.0.0</modelVersion><groupId>a</groupId><artifactId>a</artifactId><version>1</version><dependencies>'
        printf '%s\n' "${@:3}" | sed -E 's|(.*):(.*):(.*)|<dependency><groupId>\1</groupId><artifactId>\2</artifactId><version>\3</version></dependency>|'
        echo '</dependencies></project>'
    } >"$project/pom.xml"
    mvn --quiet --batch-mode --file "$project/pom.xml" dependency:copy-dependencies "$2" ||
        { printf '\n!!! SKIPPED: Maven could not fetch %s: nothing ran against a real Kafka\n' "$3"; exit 0; }
    mv "$project/target/dependency" "$tools/$1"
}
pip() { "$tools/python/bin/python" -m pip install --quiet --disable-pip-version-check "$@"; }

jars broker -DincludeScope=runtime org.apache.kafka:kafka_2.13:4.3.1 org.slf4j:slf4j-simple:1.7.36
[ -x "$tools/python/bin/pip" ] || python3 -m venv "$tools/python"
pip "$(grep ^confluent-kafka tests/trials/requirements.txt)"

export PYTHONPATH=$PWD/tests/trials/support PYTHONDONTWRITEBYTECODE=1

# Adds Flink and StateFun. Maven has no flink-dist, so that comes with PyFlink's libraries.
fetch_flink() {
    jars statefun -DexcludeTransitive=true org.apache.flink:statefun-flink-{distribution,core}:3.3.0
    pip aiohttp==3.14.5 apache-flink-statefun==3.3.0 apache-flink-libraries==1.16.2 ||
        { printf '\n!!! SKIPPED: pip could not fetch Flink: nothing ran against a real Flink\n'; exit 0; }
}
