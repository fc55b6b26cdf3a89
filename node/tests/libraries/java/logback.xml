<!-- The standard output is for programs.py. -->
<configuration>
    <appender name="errors" class="ch.qos.logback.core.ConsoleAppender">
        <target>System.err</target>
        <encoder><pattern>%d{HH:mm:ss.SSS} %level %logger{0}: %message%n%exception{1}</pattern></encoder>
    </appender>
    <root level="INFO"><appender-ref ref="errors"/></root>
</configuration>
