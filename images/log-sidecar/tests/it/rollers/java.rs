//! log4j2 and logback in a real JVM, with the ways to roll logs that their manuals show.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::compare_program;

/// Flags with which a JVM starts quickly. log4j unmaps files with a class that Java 17 hides.
const JVM: [&str; 6] = [
    "-Xshare:auto",
    "-XX:TieredStopAtLevel=1",
    "-XX:+UseSerialGC",
    "-Xmx128m",
    "--add-opens=java.base/java.nio=ALL-UNNAMED",
    "--add-opens=java.base/jdk.internal.ref=ALL-UNNAMED",
];

/// Tests an appender of log4j2, which is given in XML. Relative paths begin at the directory of the logs.
fn compare_log4j(pattern: &str, appender: &str) {
    testing::needs::file("/usr/share/java/log4j-core.jar", "liblog4j2-java");
    let configuration = format!(
        "<Configuration><Appenders>{appender}</Appenders>
         <Loggers><Root level='info'><AppenderRef ref='log'/></Root></Loggers></Configuration>"
    );
    compare_program(pattern, |logs| {
        let file = logs.with_file_name("log4j2.xml");
        fs::write(&file, configuration).unwrap();
        let mut java = java("Log4j", &["log4j-api", "log4j-core"], logs);
        java.env("LOG4J_CONFIGURATION_FILE", file);
        java
    });
}

/// Tests an appender of logback, which is given in XML.
fn compare_logback(pattern: &str, appender: &str) {
    testing::needs::file("/usr/share/java/logback-classic.jar", "liblogback-java");
    let configuration = format!(
        "<configuration><appender name='log' class='ch.qos.logback.core.rolling.RollingFileAppender'>
         {appender}<encoder><pattern>%msg%n</pattern></encoder></appender>
         <root level='info'><appender-ref ref='log'/></root></configuration>"
    );
    compare_program(pattern, |logs| {
        let file = logs.with_file_name("logback.xml");
        fs::write(&file, configuration).unwrap();
        let jars = ["logback-classic", "logback-core", "slf4j-api"];
        let mut java = java("Logback", &jars, logs);
        java.env(
            "JDK_JAVA_OPTIONS",
            format!("-Dlogback.configurationFile={}", file.display()),
        );
        java
    });
}

/// Runs the main class of a source file of this directory.
fn java(class: &str, jars: &[&str], dir: &Path) -> Command {
    let jars: Vec<String> = jars
        .iter()
        .map(|jar| format!("/usr/share/java/{jar}.jar"))
        .collect();
    let class_path = jars.join(":");
    let source = format!(
        "{}/tests/it/rollers/{class}.java",
        env!("CARGO_MANIFEST_DIR")
    );
    let mut javac = testing::needs::command("javac");
    javac.args(["-proc:none", "-cp", &class_path]);
    let cache = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let classes = testing::java::classes(javac, &[source.into()], cache);

    let mut java = testing::needs::command("java");
    java.current_dir(dir).args(JVM).args([
        "-cp",
        &format!("{}:{class_path}", classes.display()),
        class,
    ]);
    java
}

/// With three rotated logs, log4j deletes the oldest one and renames the others.
#[test]
fn log4j_by_size() {
    compare_log4j(
        "app*.log*",
        "<RollingFile name='log' fileName='app.log' filePattern='app-%i.log'>
           <PatternLayout pattern='%m%n'/>
           <SizeBasedTriggeringPolicy size='4KB'/>
           <DefaultRolloverStrategy max='3'/>
         </RollingFile>",
    );
}

#[test]
fn log4j_by_size_with_gzip() {
    compare_log4j(
        "app*.log*",
        "<RollingFile name='log' fileName='app.log' filePattern='app-%i.log.gz'>
           <PatternLayout pattern='%m%n'/>
           <SizeBasedTriggeringPolicy size='4KB'/>
           <DefaultRolloverStrategy max='50'/>
         </RollingFile>",
    );
}

#[test]
fn log4j_by_size_with_zip() {
    compare_log4j(
        "app*.log*",
        "<RollingFile name='log' fileName='app.log' filePattern='app-%i.log.zip'>
           <PatternLayout pattern='%m%n'/>
           <SizeBasedTriggeringPolicy size='4KB'/>
           <DefaultRolloverStrategy max='50'/>
         </RollingFile>",
    );
}

#[test]
fn log4j_by_time() {
    compare_log4j(
        "app*.log*",
        "<RollingFile name='log' fileName='app.log' filePattern='app-%d{HH-mm-ss}.log'>
           <PatternLayout pattern='%m%n'/>
           <TimeBasedTriggeringPolicy/>
         </RollingFile>",
    );
}

/// The example of log4j's manual, with smaller logs.
#[test]
fn log4j_into_an_archive() {
    compare_log4j(
        "**/app*.log*",
        "<RollingFile name='log' fileName='app.log'
             filePattern='$${date:yyyy-MM}/app-%d{MM-dd-yyyy}-%i.log.gz'>
           <PatternLayout pattern='%m%n'/>
           <Policies>
             <TimeBasedTriggeringPolicy/>
             <SizeBasedTriggeringPolicy size='4KB'/>
           </Policies>
           <DefaultRolloverStrategy max='50'/>
         </RollingFile>",
    );
}

/// With this strategy, a log has its final name from the beginning.
#[test]
fn log4j_with_direct_write() {
    compare_log4j(
        "app*.log*",
        "<RollingFile name='log' filePattern='./app-%d{HH-mm}-%i.log.gz'>
           <PatternLayout pattern='%m%n'/>
           <SizeBasedTriggeringPolicy size='4KB'/>
           <DirectWriteRolloverStrategy maxFiles='50'/>
         </RollingFile>",
    );
}

/// log4j fills the end of the log with zeros until the application exits.
#[test]
fn log4j_with_a_memory_mapped_file() {
    compare_log4j(
        "app.log",
        "<MemoryMappedFile name='log' fileName='app.log' regionLength='16384'>
           <PatternLayout pattern='%m%n'/>
         </MemoryMappedFile>",
    );
}

#[test]
fn logback_by_time() {
    compare_logback(
        "app*.log*",
        "<file>app.log</file>
         <rollingPolicy class='ch.qos.logback.core.rolling.TimeBasedRollingPolicy'>
           <fileNamePattern>app.%d{HH-mm-ss}.log</fileNamePattern>
         </rollingPolicy>",
    );
}

#[test]
fn logback_by_size_and_time_with_gzip() {
    compare_logback(
        "app*.log*",
        "<file>app.log</file>
         <rollingPolicy class='ch.qos.logback.core.rolling.SizeAndTimeBasedRollingPolicy'>
           <fileNamePattern>app.%d{HH-mm}.%i.log.gz</fileNamePattern>
           <maxFileSize>4KB</maxFileSize>
         </rollingPolicy>",
    );
}

#[test]
fn logback_by_size_with_zip() {
    compare_logback(
        "app*.log*",
        "<file>app.log</file>
         <rollingPolicy class='ch.qos.logback.core.rolling.FixedWindowRollingPolicy'>
           <fileNamePattern>app.%i.log.zip</fileNamePattern>
           <minIndex>1</minIndex>
           <maxIndex>20</maxIndex>
         </rollingPolicy>
         <triggeringPolicy class='ch.qos.logback.core.rolling.SizeBasedTriggeringPolicy'>
           <maxFileSize>4KB</maxFileSize>
         </triggeringPolicy>",
    );
}

/// In this mode several processes may write to one log, so logback never renames it.
#[test]
fn logback_in_prudent_mode() {
    compare_logback(
        "app*.log*",
        "<prudent>true</prudent>
         <rollingPolicy class='ch.qos.logback.core.rolling.TimeBasedRollingPolicy'>
           <fileNamePattern>app.%d{HH-mm-ss}.log</fileNamePattern>
         </rollingPolicy>",
    );
}
