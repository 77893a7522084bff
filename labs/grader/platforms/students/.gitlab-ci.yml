# Runs the unit tests for each push that changes the code, and all tests in a pipeline that is started by hand. The
# result is feedback only: the owner of a project can change this file, so the instructor's own grading is what counts.
#
# The grader is the public project `grader` in the top-level group. Group variables named GRADER (a URL to
# clone), PART (such as 2b) and TESTS (`all`, to grade each push in full) override the defaults.
variables:
  GRADER: "$CI_SERVER_URL/$CI_PROJECT_ROOT_NAMESPACE/grader.git"
  TESTS: unit
  # In seconds. Tests that have not run by then score 0.
  TIME_LIMIT: "3000"

grade:
  image: rust:1.100-bookworm
  timeout: 60 minutes
  # A new push cancels the job for the previous one, which saves compute minutes.
  interruptible: true
  rules:
    - if: $CI_PIPELINE_SOURCE == "web"
      variables: { TESTS: all }
    - if: $CI_PIPELINE_SOURCE == "push" && $CI_COMMIT_BRANCH
      changes: ["raft/**/*", "kv/**/*", "scheduler/**/*", ".gitlab-ci.yml"]
  cache:
    key:
      prefix: grader-$PART-$TESTS
      files: [labs/graded-part]
    paths: [.grader]
    when: always
  script:
    - PART=${PART:-$(tr -d '[:space:]' <labs/graded-part)}
    # The grader is cloned outside the submission, because cargo reads configuration from parent directories.
    # GitLab caches only paths inside the project, so the builds and the downloaded crates are moved out and back.
    - grader="$CI_PROJECT_DIR.grader" && rm -rf "$grader" && git clone -q --depth 1 "$GRADER" "$grader"
    - mkdir -p .grader "$grader/target" && mv .grader "$grader/target/grader"
    - export CARGO_HOME="$grader/target/grader/cargo"
    - >
      "$grader/grade.sh" "$PART" "$CI_PROJECT_DIR" --json "$CI_PROJECT_DIR/result.json"
      --format "junit=$CI_PROJECT_DIR/junit.xml"
  after_script:
    - mv "$CI_PROJECT_DIR.grader/target/grader" .grader
  artifacts:
    when: always
    paths: [result.json]
    reports:
      junit: junit.xml
