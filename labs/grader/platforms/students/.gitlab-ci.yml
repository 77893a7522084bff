# Grades every push. What counts in the end is the grading of those who teach: whoever owns a repository can change this file.
#
# Set two variables for the group: GRADER, the address of the repository made of the folder `grader`, and PART, what is graded (as in 2b).
variables:
  PART: "{{part}}"

grade:
  image: rust:1.95-bookworm
  timeout: 90 minutes
  cache:
    key: grader
    paths: [.grader]
    when: always
  script:
    # Beside the submission, and not in it: cargo obeys what it finds in the folders above. But only what is in it is cached.
    - grader="$CI_PROJECT_DIR.grader" && rm -rf "$grader" && git clone -q --depth 1 "$GRADER" "$grader"
    - mkdir -p .grader && mv .grader "$grader/target"
    - >
      "$grader/grade.sh" "$PART" "$CI_PROJECT_DIR" --json "$CI_PROJECT_DIR/result.json"
      --format "junit=$CI_PROJECT_DIR/junit.xml"
  after_script:
    - mv "$CI_PROJECT_DIR.grader/target" .grader
  artifacts:
    when: always
    paths: [result.json]
    reports:
      junit: junit.xml
